// The header of a snapshot file and its encoding. docs/internals/format-snapshot.md has the layout.

import CNeedletail
import Glibc
import NeedletailBackend

/// The server metadata in a snapshot's header. All fields are zero for an embedded database.
public struct StoreInformation: Sendable, Equatable {
  /// The ID of the store's cluster.
  public var clusterID: UInt64 = 0
  /// The ID of the member that the snapshot was taken from.
  public var memberID: UInt64 = 0
  /// The newest revision in the snapshot.
  public var revision: UInt64 = 0
  /// The compaction revision. Earlier history is not in the snapshot.
  public var compactedRevision: UInt64 = 0
  /// The index of the last Raft log entry applied to the data.
  public var index: UInt64 = 0
  /// The Raft term of the entry at `index`.
  public var term: UInt64 = 0
  /// The cluster membership in the server's encoding, at most `membershipMax` bytes.
  public var membership: [UInt8] = []

  /// The maximum length of `membership` in bytes.
  public static let membershipMax = 1 << 16

  /// Creates the all-zero metadata of an embedded database.
  public init() {}
}

/// The header of a snapshot file.
public struct SnapshotHeader: Sendable, Equatable {
  /// A tree in the snapshot.
  public struct Tree: Sendable, Equatable {
    /// The tree's name.
    public var name: String
    /// The number of entries.
    public var entries: UInt64
  }

  /// A random ID that distinguishes this snapshot from all others, even those of the same data.
  public var snapshotID: UInt64 = 0
  /// The ID of the source database file.
  public var storeID: UInt64 = 0
  /// The transaction number of the last update in the snapshot.
  public var transaction: UInt64 = 0
  /// The page size of the source file in bytes. A restore uses it by default.
  public var pageSize = 0
  /// The creation time in seconds since the Unix epoch, by the clock of the source machine.
  public var takenAt_s: UInt64 = 0
  /// Metadata words that the server stores with its data. All zero for an embedded database.
  public var words = [UInt64](repeating: 0, count: wordCount)
  /// The server's metadata.
  public var store = StoreInformation()
  /// The format version.
  var format = Self.plainFormat
  /// The trees, indexed by the tree numbers in the records. An empty name marks a dropped tree.
  public var trees: [Tree] = []

  /// The total number of entries in all trees.
  public var entries: UInt64 { trees.reduce(0) { $0 &+ $1.entries } }

  /// Whether some of the stored values are compressed.
  package var hasCompressedTrees: Bool { format == Self.newestFormat }

  static let wordCount = 8
  static let firstFormat: UInt32 = 1
  static let plainFormat: UInt32 = 2
  /// Only the number differs. It stops a release that would take the codes of compressed trees for their values.
  static let newestFormat: UInt32 = 3
  /// "NTSNAPSH" read as a little-endian integer.
  static let magic: UInt64 = 0x4853_5041_4E53_544E
  static let fixedSize = 192
  static let treeSize = 40
  static let nameMax = 31
  static let treesMax = 49
  /// The size of the magic number, version and length fields, which determine how much more to read.
  static let startSize = 16
  static let sizeMax = fixedSize + treesMax * treeSize + StoreInformation.membershipMax + 4
}

extension SnapshotHeader {
  func encoded() -> [UInt8] {
    let size = Self.fixedSize + trees.count * Self.treeSize + store.membership.count + 4
    var bytes = [UInt8](repeating: 0, count: size)
    bytes.withUnsafeMutableBytes { out in
      out.put(Self.magic, 0)
      out.put(format, 8)
      out.put(UInt32(size), 12)
      out.put(snapshotID, 16)
      out.put(storeID, 24)
      out.put(transaction, 32)
      out.put(takenAt_s, 40)
      out.put(UInt32(pageSize), 48)
      out.put(UInt32(trees.count), 52)
      for (i, word) in words.enumerated() { out.put(word, 56 + 8 * i) }
      out.put(store.clusterID, 120)
      out.put(store.memberID, 128)
      out.put(store.revision, 136)
      out.put(store.compactedRevision, 144)
      out.put(store.index, 152)
      out.put(store.term, 160)
      out.put(UInt32(SnapshotFrame.rawMax), 168)
      out.put(UInt32(store.membership.count), 172)
      for (i, tree) in trees.enumerated() {
        let at = Self.fixedSize + i * Self.treeSize
        let name = Array(tree.name.utf8.prefix(Self.nameMax))
        out[at] = UInt8(name.count)
        for (j, byte) in name.enumerated() { out[at + 1 + j] = byte }
        out.put(tree.entries, at + 32)
      }
      let membership = Self.fixedSize + trees.count * Self.treeSize
      for (j, byte) in store.membership.enumerated() { out[membership + j] = byte }
      out.put(checksum(UnsafeRawBufferPointer(out)[..<(size - 4)]), size - 4)
    }
    return bytes
  }

  /// The header's length, from its first `startSize` bytes. Returns nil if they are not the start of a snapshot.
  static func size(start: UnsafeRawBufferPointer) throws(SnapshotError) -> Int? {
    guard start.count >= startSize, start.u64(0) == magic else { return nil }
    guard firstFormat...newestFormat ~= start.u32(8) else {
      throw .unsupportedVersion(found: start.u32(8), supported: newestFormat)
    }
    let size = Int(start.u32(12))
    guard size >= fixedSize + 4, size <= sizeMax else { throw .damaged(.header, offset: 0) }
    return size
  }

  /// `bytes` must be the whole header, whose length `size(start:)` returns.
  init(decoding bytes: UnsafeRawBufferPointer) throws(SnapshotError) {
    let damaged = SnapshotError.damaged(.header, offset: 0)
    let size = bytes.count
    guard size >= Self.fixedSize + 4, bytes.u32(size - 4) == checksum(bytes[..<(size - 4)]) else { throw damaged }
    format = bytes.u32(8)
    snapshotID = bytes.u64(16)
    storeID = bytes.u64(24)
    transaction = bytes.u64(32)
    takenAt_s = bytes.u64(40)
    pageSize = Int(bytes.u32(48))
    let treeCount = Int(bytes.u32(52))
    for i in 0..<Self.wordCount { words[i] = bytes.u64(56 + 8 * i) }
    store.clusterID = bytes.u64(120)
    store.memberID = bytes.u64(128)
    store.revision = bytes.u64(136)
    store.compactedRevision = bytes.u64(144)
    store.index = bytes.u64(152)
    store.term = bytes.u64(160)
    let membership = Int(bytes.u32(172))
    // No database reaches such a transaction number.
    guard transaction < 1 << 62, (try? PageGeometry(pageSize: pageSize)) != nil, treeCount <= Self.treesMax,
      bytes.u32(168) == UInt32(SnapshotFrame.rawMax),
      size == Self.fixedSize + treeCount * Self.treeSize + membership + 4
    else { throw damaged }
    for i in 0..<treeCount {
      let at = Self.fixedSize + i * Self.treeSize
      let length = Int(bytes[at])
      // Format 2 keeps the slots of dropped trees, with empty names. Entries there would be restored where nothing can
      // reach them. The last slot holds the shared tree. It is never looked up by name, so its name need not be unique.
      let isDropped = format > Self.firstFormat && bytes.u64(at + 32) == 0
      guard length >= 1 || isDropped, length <= Self.nameMax else { throw damaged }
      guard let name = String(validating: bytes[(at + 1)..<(at + 1 + length)], as: UTF8.self),
        length == 0 || i == Self.treesMax - 1 || !trees.contains(where: { $0.name == name })
      else { throw damaged }
      trees.append(Tree(name: name, entries: bytes.u64(at + 32)))
    }
    let start = Self.fixedSize + treeCount * Self.treeSize
    store.membership = [UInt8](bytes[start..<(start + membership)])
  }
}

func checksum(_ bytes: Slice<UnsafeRawBufferPointer>, seed: UInt32 = 0) -> UInt32 {
  let bytes = UnsafeRawBufferPointer(rebasing: bytes)
  guard let start = bytes.baseAddress else { return seed }
  return nt_crc32c(seed, start, bytes.count)
}

// Little-endian integers at byte offsets, with the buffer's own bounds checks.
extension UnsafeRawBufferPointer {
  func u16(_ at: Int) -> UInt16 { UInt16(littleEndian: loadUnaligned(fromByteOffset: at, as: UInt16.self)) }
  func u32(_ at: Int) -> UInt32 { UInt32(littleEndian: loadUnaligned(fromByteOffset: at, as: UInt32.self)) }
  func u64(_ at: Int) -> UInt64 { UInt64(littleEndian: loadUnaligned(fromByteOffset: at, as: UInt64.self)) }
}

extension UnsafeMutableRawBufferPointer {
  func put<T: FixedWidthInteger>(_ value: T, _ at: Int) {
    storeBytes(of: value.littleEndian, toByteOffset: at, as: T.self)
  }
}
