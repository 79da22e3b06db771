// The temporary file of a base copy: its revision, and then the length and the bytes of each RangeResponse. Numbers take
// 8 bytes. The file is never synced, because a restart discards it.
import Glibc
import NeedletailMember
import NeedletailSystem

final class BaseCopyFile {
  private(set) var revision: UInt64 = 0
  private let file: MemberFile

  init(opening path: String) throws(RecoveryError) {
    file = try MemberFile(path)
    revision = try file.read(8).words.first ?? 0
  }

  /// With a revision, the page begins a new file.
  static func append(_ page: [UInt8], to path: String, beginningCopyAt revision: UInt64?) throws(RecoveryError) {
    let file = try MemberFile(path, O_WRONLY | (revision == nil ? O_APPEND : O_CREAT | O_TRUNC))
    try file.write([UInt8](words: [revision, UInt64(page.count)].compactMap { $0 }))
    try file.write(page)
  }

  func nextPage() throws(RecoveryError) -> [UInt8]? {
    let head = try file.read(8)
    if head.isEmpty { return nil }
    guard let count = head.words.first, count <= ReplicaOptions.responseBytesMax,
      case let page = try file.read(Int(count)), page.count == count
    else { throw .system(operation: "read", path: file.path, code: EIO) }
    return page
  }
}
