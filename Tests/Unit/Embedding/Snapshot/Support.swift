// Helpers shared by the snapshot tests.

import Foundation
import NeedletailBackend
@_exported import TestSupport
import Testing

@testable import NeedletailSnapshot

/// A whole database in memory: words, and the trees' names and sorted pairs.
struct Contents: Equatable {
  struct Pair: Equatable {
    var key: [UInt8]
    var value: [UInt8]

    static func == (a: Pair, b: Pair) -> Bool { a.key.equals(b.key) && a.value.equals(b.value) }
  }
  var words = [UInt64](repeating: 0, count: 8)
  var names: [String] = []
  var trees: [[Pair]] = []
}

extension Database {
  /// Reads everything through `view`.
  func contents(_ view: SnapshotView) throws -> Contents {
    var contents = Contents()
    contents.words = view.words
    contents.names = view.treeNames
    for i in contents.names.indices {
      var pairs: [Contents.Pair] = []
      var cursor = view.tree(TreeID(UInt8(i))).cursor()
      var found = try cursor.first()
      while found {
        let value = [UInt8](try cursor.value)
        pairs.append(.init(key: [UInt8](try cursor.key), value: value))
        found = try cursor.next()
      }
      contents.trees.append(pairs)
    }
    return contents
  }

  func contents() throws -> Contents {
    let reader = try makeReader()
    defer { reader.free() }
    let view = reader.pin()
    defer { reader.unpin() }
    return try contents(view)
  }

  func put(_ tree: String, _ key: [UInt8], _ value: [UInt8]) throws {
    try write { batch in
      let tree = try batch.openTree(tree)
      try key.withUnsafeBytes { key in try value.withUnsafeBytes { try batch.put(tree, key, $0) } }
    }
  }
}

func openDatabase(_ path: String, pageSize: Int = 4096) throws -> Database {
  var options = DatabaseOptions()
  options.pageSize = pageSize
  return try Database.open(path, options)
}

/// Trees with keys and values of all sizes, an empty one and one with values over several frames among them.
func fill(_ database: Database, _ random: inout SeededGenerator, entries: Int, largest: Int) throws {
  try database.write { batch in
    for word in 0..<8 { batch.setWord(word, random.next()) }
    let trees = try ["some", "empty", "large", "more"].map { try batch.openTree($0) }
    for i in 0..<entries {
      let key = (0..<(1 + random.below(40))).map { _ in UInt8(random.below(256)) }
      let length = i % 50 == 0 ? random.below(largest + 1) : random.below(300)
      let value = [UInt8](repeating: UInt8(random.below(256)), count: length)
      let tree = i % 50 == 0 ? trees[2] : trees[i % 3 == 0 ? 0 : 3]
      try key.withUnsafeBytes { key in try value.withUnsafeBytes { try batch.put(tree, key, $0) } }
    }
  }
}

func read(_ path: String) throws -> [UInt8] { [UInt8](try Data(contentsOf: URL(fileURLWithPath: path))) }
func write(_ bytes: [UInt8], _ path: String) throws { try Data(bytes).write(to: URL(fileURLWithPath: path)) }

/// The typed error that `body` throws; nil when it throws none.
func failure(_ body: () throws(SnapshotError) -> Void) -> SnapshotError? {
  do throws(SnapshotError) { try body() } catch { return error }
  return nil
}
