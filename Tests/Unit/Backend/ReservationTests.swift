// With little address space, an open reserves as much capacity for growth as it can.

import Glibc
import Testing

@testable import NeedletailBackend

struct ReservationTests {
  /// Less than half of the limit is free, so the first reservation fails. A reservation of 1 TiB fails likewise with
  /// 39-bit addresses.
  @Test func openFallsBackToASmallerMapSizeWhenRlimitASForbidsTheDefault() throws {
    let directory = try TemporaryDirectory()
    let resource = __rlimit_resource_t(RLIMIT_AS.rawValue)
    var before = rlimit()
    #expect(getrlimit(resource, &before) == 0)
    let used = try #require(addressSpace())
    var limit = before
    limit.rlim_cur = rlim_t(min(UInt64(before.rlim_max), used + max(used / 4, 64 << 20)))
    #expect(setrlimit(resource, &limit) == 0)
    defer { setrlimit(resource, &before) }
    let database = try Database.open(directory.file("db"))
    let tree = try database.write { try $0.openTree("t") }
    try database.write { try $0.put(tree, [1], [2]) }
    #expect(database.store.capacity >= database.store.size)
    #expect(database.store.capacity < 1 << 40 || used > 1 << 40)
    database.close()
  }

  /// A file larger than the address space gives an error instead of a mapping that is too short.
  @Test func openRejectsAFileTooLargeToMap() throws {
    // tmpfs allows a file of this length, and ext4 does not.
    let directory = try TemporaryDirectory(in: "/dev/shm")
    let path = directory.file("db")
    try Database.open(path).close()
    try #require(truncate(path, 1 << 62) == 0)
    let error = #expect(throws: DatabaseError.self) { try Database.open(path) }
    guard case .reservation = error else {
      Issue.record("expected a failed reservation, got \(String(describing: error))")
      return
    }
  }

  /// Bytes that this process has mapped.
  private func addressSpace() -> UInt64? {
    guard let file = fopen("/proc/self/statm", "r") else { return nil }
    defer { fclose(file) }
    var line = [CChar](repeating: 0, count: 200)
    guard fgets(&line, 200, file) != nil else { return nil }
    let text = String(decoding: line.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    return text.split(separator: " ").first.flatMap { UInt64($0) }.map { $0 * UInt64(getpagesize()) }
  }
}
