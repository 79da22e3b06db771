// Keeps the conversion of an old database file from filling the quota. Small entries take more space afterwards, so a
// member that uses over half of its quota adds that growth to the quota, until a start finds it at half or less.
//
// The file member/allowance holds "NTALLOW1", the applied index, and the bytes in use before and after the conversion,
// as u64 LE. The last is 0 until the new file has been opened, so a kill during the conversion loses no allowance. If
// the file cannot be written, the start continues without one: a full disk then fails the conversion, with a better error.
import Glibc
import NeedletailBackend
import NeedletailMVCC
import NeedletailSystem

package struct QuotaAllowance {
  private static var magic: UInt64 { 0x3157_4F4C_4C41_544E }

  private let directory: DataDirectory
  private let quotaBytes: UInt64?
  private var path: String { directory.path + "/member/allowance" }

  package init(_ directory: DataDirectory, _ quota: QuotaOptions) {
    (self.directory, quotaBytes) = (directory, quota.bytes)
  }

  /// Call before the database is opened. That open reports any fault of an old file.
  package func beforeOpen() {
    guard let old = try? OldDatabase(path: directory.databasePath) else { return }
    defer { old.close() }
    guard isNeeded(old.bytesInUse) else { return remove() }
    save(index: old.words[StoreWord.appliedIndex], before: old.bytesInUse, after: 0)
  }

  /// Call before the first write to the database.
  package func afterOpen(_ database: Database) {
    guard let record = load(), record.after == 0 else { return }
    // Another database may have taken the place of one that could not be converted.
    guard record.index == database.durableWords[StoreWord.appliedIndex] else { return remove() }
    save(index: record.index, before: record.before, after: database.statistics.liveBytes)
  }

  /// The bytes to add to the quota, given those in use after recovery. Once it is 0, it stays 0.
  package func bytes(inUse: UInt64) -> UInt64 {
    guard let record = load() else { return 0 }
    if record.after > record.before, isNeeded(inUse) { return record.after - record.before }
    remove()
    return 0
  }

  private func isNeeded(_ bytesInUse: UInt64) -> Bool { quotaBytes.map { bytesInUse > $0 / 2 } ?? false }

  private func load() -> (index: UInt64, before: UInt64, after: UInt64)? {
    let words = (try? MemberFile(path).read(32))?.words ?? []
    guard words.count == 4, words[0] == Self.magic else { return nil }
    return (words[1], words[2], words[3])
  }

  private func save(index: UInt64, before: UInt64, after: UInt64) {
    try? MemberFile.replace(path, with: [UInt8](words: [Self.magic, index, before, after]))
  }

  private func remove() { unlink(path) }
}
