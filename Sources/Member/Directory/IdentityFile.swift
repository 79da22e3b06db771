// The identity file: whose data directory this is, and which parts of the store are complete in it. docs/internals/format-mvcc.md
// has its bytes.
//
// A part that is known to be complete is never made again: where it is missing it was lost, and a server that began
// anew would serve an empty store as if nothing had happened. Until then nothing was acknowledged, so a first start
// that was killed may begin again.
import CNeedletail
import Glibc
import NeedletailMVCC
import NeedletailWAL

package struct IdentityFile: Sendable {
  package struct Parts: OptionSet {
    package let rawValue: UInt32
    package static let tree = Parts(rawValue: 1)
    package static let log = Parts(rawValue: 2)

    package init(rawValue: UInt32) { self.rawValue = rawValue }

    package static let all: Parts = [.tree, .log]
  }

  package let store: StoreIdentity
  /// What the log's checksums begin with.
  internal(set) package var logID: StoreID
  /// One for each directory that was ever made, also of one member.
  internal(set) package var diskID: UInt64
  /// Complete in this directory.
  package var parts: Parts
  /// Of the file that this was read from. Version 1 says nothing of parts: it has all of them, or lost them.
  var version: Int

  static let version = 2

  /// A new directory's. The ids of its store may be those of many: its log and its disk have their own.
  init(_ store: StoreIdentity, parts: Parts) {
    self.store = store
    logID = StoreID(high: UInt64.random(in: 1...UInt64.max), low: UInt64.random(in: 1...UInt64.max))
    diskID = UInt64.random(in: 1...UInt64.max)
    self.parts = parts
    version = IdentityFile.version
  }

  /// The same with IDs that the caller has drawn.
  package init(_ store: StoreIdentity, logID: StoreID, diskID: UInt64) {
    (self.store, self.logID, self.diskID, parts, version) = (store, logID, diskID, [], IdentityFile.version)
  }

  /// What release 0.1.0, whose stores all had ids of their own, had in the place of the others.
  mutating func takeFirstIDs() {
    logID = StoreID(high: store.clusterID, low: store.memberID)
    diskID = max(1, store.clusterID ^ store.memberID)
  }

  /// Whether the directory was created as a single-member cluster. A cluster's ID is a hash of its initial members' IDs, so the
  /// identity records this decision atomically. Release 0.1.0 had random IDs and no clusters.
  var beganAsSingleMember: Bool {
    store.clusterID == MemberID.ofCluster([store.memberID])
      || logID == StoreID(high: store.clusterID, low: store.memberID)
  }
}

// Bytes.
extension IdentityFile {
  private static let magic: UInt64 = 0x3254_4E45_4449_544E  // "NTIDENT2"
  private static let magicOfVersion1: UInt64 = 0x3154_4E45_4449_544E
  private static let sizes = [1: 28, 2: 64]

  init(_ bytes: [UInt8]) throws(BadFile) {
    func word(_ offset: Int) -> UInt64 {
      bytes[offset..<offset + 8].reversed().reduce(0) { $0 << 8 | UInt64($1) }
    }
    guard bytes.count >= 28 else { throw BadFile(why: "the file is too short (\(bytes.count) bytes)") }
    switch word(0) {
    case IdentityFile.magic: version = 2
    case IdentityFile.magicOfVersion1: version = 1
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
      (logID, diskID) = (StoreID(high: 0, low: 0), 0)
      parts = .all
      takeFirstIDs()
    } else {
      logID = StoreID(high: word(24), low: word(32))
      diskID = word(40)
      parts = Parts(rawValue: UInt32(truncatingIfNeeded: word(48)))
    }
  }

  var bytes: [UInt8] {
    let words = [
      IdentityFile.magic, store.clusterID, store.memberID, logID.high, logID.low, diskID, UInt64(parts.rawValue),
    ]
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

// Files.
extension IdentityFile {
  /// Nil where there is none.
  static func load(_ directory: String) throws(RecoveryError) -> IdentityFile? {
    let file = directory + "/identity"
    let descriptor = open(file, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else {
      if errno == ENOENT { return nil }
      throw .system(operation: "open", path: file, code: errno)
    }
    defer { Glibc.close(descriptor) }
    var bytes = [UInt8](repeating: 0, count: 65)
    let count = read(descriptor, &bytes, bytes.count)
    guard count >= 0 else { throw .system(operation: "read", path: file, code: errno) }
    do throws(BadFile) { return try IdentityFile(Array(bytes.prefix(count))) } catch {
      throw .badIdentity(path: file, why: error.why)
    }
  }

  /// Written whole to another name, synced, renamed, and the directory synced: it is there in full or not at all.
  func save(_ directory: String) throws(RecoveryError) {
    let temporary = directory + "/identity.tmp"
    let descriptor = open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw .system(operation: "create", path: temporary, code: errno) }
    let bytes = bytes
    let written = write(descriptor, bytes, bytes.count)
    let code = written < 0 ? errno : written < bytes.count ? ENOSPC : fsync(descriptor) != 0 ? errno : 0
    Glibc.close(descriptor)
    guard code == 0 else { throw .system(operation: "write", path: temporary, code: code) }
    let file = directory + "/identity"
    guard rename(temporary, file) == 0 else { throw .system(operation: "rename", path: file, code: errno) }
    try DataDirectory.syncDirectory(directory)
  }
}
