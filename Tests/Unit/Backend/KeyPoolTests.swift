// What a reader keeps of its cursors' key buffers. Tests/Embedding checks that no key in use loses its buffer.

import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct KeyPoolTests {
  private let database: Database

  init() throws {
    database = try Database(store: SimulatedPageStore(), path: "keys", options: options(pageSize: 512))
    try database.update(.published) { update in
      for key in ["apple", "pear"] { try update.put(key, "value", in: update.tree("t")) }
    }
  }

  /// Where the key was before its scan ended.
  private func endedKey(_ prefix: String, _ tree: Tree) throws -> UnsafeRawBufferPointer {
    var entries = try tree.entries(withPrefix: prefix)
    return try entries.next()?.key.withUnsafeBytes { $0 } ?? UnsafeRawBufferPointer(start: nil, count: 0)
  }

  private func nest(_ tree: Tree, depth: Int) throws {
    var entries = try tree.entries()
    if try entries.next() != nil, depth > 1 { try nest(tree, depth: depth - 1) }
    _ = try entries.next()
  }

  @Test func consecutiveScansReuseOneBuffer() throws {
    try database.read { snapshot in
      let tree = try snapshot.tree("t")
      let addresses = try (0..<100).map { _ in try endedKey("apple", tree).baseAddress }
      let idle = tree.keyPool.state.pointee.idle
      #expect(Set(addresses).count == 1 && idle == 1)
    }
  }

  @Test func aReaderKeepsABoundedNumberOfBuffers() throws {
    let idle = try database.read { snapshot in
      let tree = try snapshot.tree("t")
      try nest(tree, depth: 40)
      return tree.keyPool.state.pointee.idle
    }
    #expect(idle == KeyPool.idleMax)
  }
}
