// What a reader keeps of its cursors' key buffers. Tests/Embedding has the programs that need them kept.

import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct KeyPoolTests {
  private let database: Database
  private let longKey = String(repeating: "z", count: 2000)

  init() throws {
    database = try Database(store: SimulatedPageStore(), path: "keys", options: options(pageSize: 512))
    try database.update { update in
      for key in ["apple", "pear", longKey] { try update.put(key, "value", in: update.tree("t")) }
    }
  }

  /// The key's bytes after its scan has ended, as a view has them on a path that never returns.
  private func endedKey(_ prefix: String, _ tree: Tree) throws -> UnsafeRawBufferPointer {
    var entries = try tree.entries(withPrefix: prefix)
    return try entries.next()?.key.withUnsafeBytes { $0 } ?? UnsafeRawBufferPointer(start: nil, count: 0)
  }

  private func nest(_ tree: Tree, depth: Int) throws {
    var entries = try tree.entries()
    if try entries.next() != nil, depth > 1 { try nest(tree, depth: depth - 1) }
    _ = try entries.next()
  }

  @Test func aKeyIsUnchangedUntilFourOtherScansHaveEnded() throws {
    try database.read { snapshot in
      let tree = try snapshot.tree("t")
      for expected in ["apple", longKey, "apple", longKey] {
        let key = try endedKey(expected, tree)
        for _ in 0..<4 { _ = try endedKey("pear", tree) }
        #expect(String(decoding: key, as: UTF8.self) == expected)
      }
    }
  }

  @Test func consecutiveScansReuseAFewBuffers() throws {
    try database.read { snapshot in
      let tree = try snapshot.tree("t")
      for prefix in ["apple", longKey] {
        let addresses = try (0..<100).map { _ in try endedKey(prefix, tree).baseAddress }
        #expect(Set(addresses).count == KeyPool.protectedCount + 1)
      }
    }
  }

  @Test func theEndOfATransactionFreesTheBuffersBeyondTheBound() throws {
    var reader = try database.reader()
    let during = try reader.read { snapshot in
      let tree = try snapshot.tree("t")
      try nest(tree, depth: 40)
      return tree.keyPool.state.pointee.idle
    }
    let after = try reader.read { try $0.tree("t").keyPool.state.pointee.idle }
    #expect(during == 40 && after == KeyPool.idleMax)
  }

  @Test func theEndOfATransactionFreesLongKeys() throws {
    var pool = KeyPool()
    defer { pool.abandon() }
    var long = LongKeyBuffer()
    let buffer = pool.take(bytes: 64, long: &long)
    for bytes in 1000...3000 { _ = try long.room(bytes: bytes) }
    pool.keep(buffer, long: long)
    let kept = try #require(pool.state.pointee.first?.pointee.long.header)
    #expect(sequence(first: kept) { $0.pointee.outgrown }.map(\.pointee.capacity) == [4000, 2000, 1000])
    pool.endTransaction()
    #expect(pool.state.pointee.idle == 1 && pool.state.pointee.first?.pointee.long.header == nil)
  }
}
