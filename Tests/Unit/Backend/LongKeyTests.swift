// Keys that are too long for a page: in any order, next to keys of every length, and when their labels run out.

import Testing

@testable import NeedletailBackend

struct LongKeyTests {
  private func open(_ directory: TemporaryDirectory, pageSize: Int) throws -> Database {
    var options = DatabaseOptions()
    options.pageSize = pageSize
    options.reservation = 1 << 30
    return try Database.open(directory.file("db"), options)
  }

  /// Compares the tree with a sorted array: values, ranks, seeks and scans in both directions.
  private func compare(_ tree: TreeView, _ keys: [[UInt8]]) throws {
    let sorted = keys.sorted(by: lexicographic)
    #expect(tree.count == UInt64(sorted.count))
    var cursor = tree.cursor()
    var more = try cursor.first()
    for (i, key) in sorted.enumerated() {
      guard more else { break }
      let found = try [UInt8](cursor.key)
      let value = try [UInt8](cursor.value)
      #expect(found == key)
      #expect(value == Self.value(key))
      #expect(try tree.value(key) == Self.value(key))
      let rank = try key.withUnsafeBytes { try tree.rank($0) }
      #expect(rank == UInt64(i))
      more = try cursor.next()
    }
    #expect(!more)
    more = try cursor.last()
    for key in sorted.reversed() {
      let found = try [UInt8](cursor.key)
      #expect(found == key)
      more = try cursor.previous()
    }
    #expect(!more)
    for i in stride(from: 0, to: sorted.count, by: 7) {
      // A seek to the successor of a key finds the next key.
      let behind = sorted[i] + [0]
      let found = try behind.withUnsafeBytes { try cursor.seek($0) }
      let next = found ? try [UInt8](cursor.key) : nil
      #expect(next == (i + 1 < sorted.count ? sorted[i + 1] : nil))
      #expect(try tree.value(behind) == (next == behind ? Self.value(behind) : nil))
    }
  }

  private static func value(_ key: [UInt8]) -> [UInt8] { Array(key.suffix(9)) + [UInt8(truncatingIfNeeded: key.count)] }

  @Test(arguments: [512, 4096, 65536]) func keysBelowAtAndAboveTheInPageKeyLengthLimitAreStoredInOrder(pageSize: Int)
    throws
  {
    let directory = try TemporaryDirectory()
    let database = try open(directory, pageSize: pageSize)
    let keyMax = database.geometry.keyMax
    var keys: [[UInt8]] = []
    for length in [1, keyMax - 1, keyMax, keyMax + 1, keyMax + 8, keyMax + 9, 2 * keyMax, 32 << 10, 100_000] {
      for last: UInt8 in [0, 7, 255] { keys.append([UInt8](repeating: 7, count: length - 1) + [last]) }
    }
    keys = Array(Set(keys))
    let tree = try database.write { batch in
      let tree = try batch.openTree("t")
      for key in keys { try batch.put(tree, key, Self.value(key)) }
      return tree
    }
    try database.withSnapshot { try compare($0.tree(tree), keys) }
    let report = try database.check()
    #expect(report.isClean, "\(report.problems)")
    try database.write { batch in
      for key in keys.prefix(keys.count / 2) {
        let existed = try batch.delete(tree, key)
        #expect(existed)
      }
    }
    keys.removeFirst(keys.count / 2)
    try database.withSnapshot { try compare($0.tree(tree), keys) }
    database.close()
    let again = try open(directory, pageSize: pageSize)
    try again.withSnapshot { try compare($0.tree(tree), keys) }
  }

  /// Inserts repeatedly between the same two keys, from both sides. A gap of 2⁶⁴ labels can be halved only 64 times.
  @Test func longKeysStayOrderedAfterManyInsertionsBetweenTheSameTwoKeys() throws {
    let directory = try TemporaryDirectory()
    let database = try open(directory, pageSize: 512)
    let first = [UInt8](repeating: 3, count: 200)
    var keys = [first + [0], first + [255, 255, 255]]
    let tree = try database.write { batch in
      let tree = try batch.openTree("t")
      for key in keys { try batch.put(tree, key, Self.value(key)) }
      for i in 1...600 {
        let high = [UInt8(i >> 8), UInt8(i & 255)]
        let number = i % 2 == 0 ? [100] + high : [101, 255 - high[0], 255 - high[1]]
        // Some values have pages of their own, which spreading must not lose.
        keys.append(first + (i % 50 == 0 ? [UInt8](repeating: 100, count: 700) : []) + number)
        try batch.put(tree, keys[keys.count - 1], Self.value(keys[keys.count - 1]))
      }
      return tree
    }
    try database.withSnapshot { try compare($0.tree(tree), keys) }
    let report = try database.check()
    #expect(report.isClean, "\(report.problems)")
  }
}
