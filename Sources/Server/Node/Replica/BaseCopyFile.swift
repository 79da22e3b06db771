// The temporary file of a base copy: its revision, and then the length and the bytes of each RangeResponse. Numbers take
// 8 bytes. The file is never synced, because a restart discards it.
import Glibc
import NeedletailMember

final class BaseCopyFile {
  private(set) var revision: UInt64 = 0
  private let path: String
  private let descriptor: Int32

  private init(_ path: String, flags: Int32) throws(RecoveryError) {
    (self.path, descriptor) = (path, open(path, flags | O_CLOEXEC, 0o600))
    guard descriptor >= 0 else { throw .system(operation: "open", path: path, code: errno) }
  }

  convenience init(opening path: String) throws(RecoveryError) {
    try self.init(path, flags: O_RDONLY)
    revision = try readNumber() ?? 0
  }

  deinit { if descriptor >= 0 { close(descriptor) } }

  /// With a revision, the page begins a new file.
  static func append(_ page: [UInt8], to path: String, beginningCopyAt revision: UInt64?) throws(RecoveryError) {
    let file = try BaseCopyFile(path, flags: O_WRONLY | (revision == nil ? O_APPEND : O_CREAT | O_TRUNC))
    let numbers = [revision, UInt64(page.count)].compactMap { $0 }
    try file.write(numbers.withUnsafeBytes { [UInt8]($0) })
    try file.write(page)
  }

  func nextPage() throws(RecoveryError) -> [UInt8]? {
    guard let count = try readNumber() else { return nil }
    guard count <= ReplicaOptions.responseBytesMax, let page = try read(Int(count)) else { throw truncated }
    return page
  }

  private var truncated: RecoveryError { .system(operation: "read", path: path, code: EIO) }

  private func readNumber() throws(RecoveryError) -> UInt64? {
    try read(8)?.withUnsafeBytes { $0.loadUnaligned(as: UInt64.self) }
  }

  /// Nil at the end of the file.
  private func read(_ count: Int) throws(RecoveryError) -> [UInt8]? {
    var bytes = [UInt8](repeating: 0, count: count)
    var done = 0
    while done < count {
      let got = bytes.withUnsafeMutableBytes {
        Glibc.read(descriptor, $0.baseAddress?.advanced(by: done), count - done)
      }
      if got == 0, done == 0 { return nil }
      guard got > 0 else { throw got == 0 ? truncated : .system(operation: "read", path: path, code: errno) }
      done += got
    }
    return bytes
  }

  private func write(_ bytes: [UInt8]) throws(RecoveryError) {
    var done = 0
    while done < bytes.count {
      let written = bytes[done...].withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
      guard written > 0 else { throw .system(operation: "write", path: path, code: errno) }
      done += written
    }
  }
}
