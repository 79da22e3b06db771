// The identity file: the IDs of the data directory, and which parts of its store are complete.
// docs/internals/format-mvcc.md specifies the format.
//
// A part that is marked complete is never created again. If it is missing it was lost, and recreating it would silently
// serve an empty store. No write is acknowledged before the mark, so a killed first start can be repeated.
import CNeedletail
import Glibc
import NeedletailMVCC
import NeedletailWAL
import NeedletailSystem

package struct IdentityFile: Sendable {
  package struct Parts: OptionSet {
    package let rawValue: UInt32
    package static let tree = Parts(rawValue: 1)
    package static let log = Parts(rawValue: 2)

    package init(rawValue: UInt32) { self.rawValue = rawValue }

    package static let all: Parts = [.tree, .log]
  }

  package let store: StoreIdentity
  /// Seeds the WAL's checksums.
  internal(set) package var logID: StoreID
  /// Unique to each data directory, even among directories of the same member.
  internal(set) package var diskID: UInt64
  /// The parts that are complete in this directory.
  package var parts: Parts
  /// The format version of the file that was read. Version 1 does not record parts, and implies that all are complete.
  var version: Int
  /// A replica's file has its own magic number, so that no release opens its directory as a member's.
  var isReplica = false

  static let version = 2

  /// The identity of a new directory. Many directories may share the store's IDs, but the log ID and the disk ID are
  /// random.
  package init(_ store: StoreIdentity, parts: Parts) {
    self.store = store
    logID = StoreID(high: UInt64.random(in: 1...UInt64.max), low: UInt64.random(in: 1...UInt64.max))
    diskID = UInt64.random(in: 1...UInt64.max)
    self.parts = parts
    version = IdentityFile.version
  }

  /// The identity of a new directory, with IDs that the caller has generated.
  package init(_ store: StoreIdentity, logID: StoreID, diskID: UInt64) {
    (self.store, self.logID, self.diskID, parts, version) = (store, logID, diskID, [], IdentityFile.version)
  }

  /// Whether the directory was created as a single-member cluster. A cluster's ID is a hash of its initial members' IDs, so the
  /// identity records this decision atomically.
  var beganAsSingleMember: Bool {
    store.clusterID == MemberID.ofCluster([store.memberID]) || beganWithVersion1
  }
}

// Encoding.
extension IdentityFile {
  private static let magic: UInt64 = 0x3254_4E45_4449_544E  // "NTIDENT2"
  private static let magicOfVersion1: UInt64 = 0x3154_4E45_4449_544E
  private static let magicOfReplica: UInt64 = 0x3149_4C50_4552_544E  // "NTREPLI1"
  private static let sizes = [1: 28, 2: 64]

  init(_ bytes: [UInt8]) throws(BadFile) {
    func word(_ offset: Int) -> UInt64 {
      bytes[offset..<offset + 8].reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }
    guard bytes.count >= 28 else { throw BadFile(why: "the file is too short (\(bytes.count) bytes)") }
    switch word(0) {
    case IdentityFile.magic: version = 2
    case IdentityFile.magicOfVersion1: version = 1
    case IdentityFile.magicOfReplica: (version, isReplica) = (2, true)
    default: throw BadFile(why: "not an identity file in a format that this release supports")
    }
    let size = IdentityFile.sizes[version] ?? 0
    guard bytes.count == size else { throw BadFile(why: "\(bytes.count) bytes where \(size) are expected") }
    let sum = bytes.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: size - 4, as: UInt32.self) }
    guard UInt32(littleEndian: sum) == IdentityFile.checksum(bytes.dropLast(4)) else {
      throw BadFile(why: "its checksum does not match")
    }
    store = StoreIdentity(clusterID: word(8), memberID: word(16))
    if version == 1 {
      (logID, diskID) = IdentityFile.idsOfVersion1(store)
      parts = .all
    } else {
      logID = StoreID(high: word(24), low: word(32))
      diskID = word(40)
      parts = Parts(rawValue: UInt32(truncatingIfNeeded: word(48)))
    }
  }

  var bytes: [UInt8] {
    let magic = isReplica ? IdentityFile.magicOfReplica : IdentityFile.magic
    let words = [magic, store.clusterID, store.memberID, logID.high, logID.low, diskID, UInt64(parts.rawValue)]
    var bytes = words.flatMap { word in (0..<8).map { UInt8(truncatingIfNeeded: word >> (8 * UInt64($0))) } }
    bytes += [0, 0, 0, 0]
    let sum = IdentityFile.checksum(bytes[...])
    return bytes + (0..<4).map { UInt8(truncatingIfNeeded: sum >> (8 * UInt32($0))) }
  }

  private static func checksum(_ bytes: ArraySlice<UInt8>) -> UInt32 {
    bytes.withUnsafeBytes { bytes in bytes.baseAddress.map { nt_crc32c(0, $0, bytes.count) } ?? 0 }
  }

  struct BadFile: Error {
    var why: String
  }
}

// File I/O.
extension IdentityFile {
  /// Nil if the file does not exist.
  static func load(_ directory: String) throws(RecoveryError) -> IdentityFile? {
    let file = directory + "/identity"
    guard let bytes = try MemberFile.start(of: file, 65) else { return nil }
    do throws(BadFile) { return try IdentityFile(bytes) } catch { throw .badIdentity(path: file, why: error.why) }
  }

  package func save(_ directory: String) throws(RecoveryError) {
    try MemberFile.replace(directory + "/identity", with: bytes)
  }
}
