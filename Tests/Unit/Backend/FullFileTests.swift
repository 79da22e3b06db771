// A file that cannot grow still accepts deletions. These tests use only the public API.

import Testing

import NeedletailBackend

private func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

struct FullFileTests {
  private func put(_ key: String, length: Int, in tree: String, _ database: Database) throws {
    let value = [UInt8](repeating: 1, count: length)
    try database.update(.durable) { try $0.put(bytes(key).span.bytes, value.span.bytes, in: $0.tree(tree)) }
  }

  /// Flat trees fill the file to its last page. The test then deletes entries from a tree that is not flat.
  @Test(arguments: [Durability.durable, .published])
  func deletionsSucceedInAFileAtItsSizeLimit(durability: Durability) throws {
    let directory = try TemporaryDirectory()
    var options = DatabaseOptions()
    options.pageSize = 65536
    options.reservation = 8 << 20
    let database = try Database.open(directory.file("db"), options)
    for i in 0..<60 { try put("k", length: 10_000, in: "\(i)", database) }
    for length in [60_000, 10_000] {
      var rejected: DatabaseError?
      for i in 0..<1000 where rejected == nil {
        do { try put("\(length)/\(i)", length: length, in: "\(i % 48)", database) } catch {
          rejected = error as? DatabaseError
        }
      }
      guard case .noSpace = rejected else {
        Issue.record("\(String(describing: rejected))")
        return
      }
    }
    for i in 48..<60 {
      try database.update(durability) { update in
        let isGone = try update.delete(bytes("k").span.bytes, in: update.tree("\(i)"))
        #expect(isGone)
      }
    }
    let report = try database.check()
    #expect(report.isClean)
  }
}
