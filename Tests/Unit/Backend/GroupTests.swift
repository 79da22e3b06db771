// Counts and skips of the keys that begin as a cursor's key does, against a sorted array.

import Testing

@testable import NeedletailBackend

struct GroupTests {
  @Test(arguments: [PageGeometry.pageSizeMin, 4096], seeds(3))
  func aGroupHasExactlyTheKeysWithItsPrefix(pageSize: Int, seed: UInt64) throws {
    let tied = try TiedTree(pageSize: pageSize, seed: seed)
    let sorted = tied.entries.keys.sorted(by: lexicographic)
    var random = SeededGenerator(seed)
    try tied.database.withSnapshot { snapshot in
      var cursor = try #require(try snapshot.slice(named: "t")).cursor()
      for key in sorted {
        let length = random.chance(20) ? key.count : random.below(key.count + 1)
        let group = sorted.indices.filter { sorted[$0].starts(with: key[..<length]) }
        for direction in [-1, 1] {
          try key.withUnsafeBytes { _ = try cursor.seek($0) }
          let count = try cursor.countGroup(length: length)
          let found = try cursor.skipGroup(length: length, direction) ? Array(cursor.key) : nil
          let next = (direction < 0 ? group[0] : group[group.count - 1]) + direction
          let isValid = cursor.isValid
          try #require(count == group.count && isValid == (found != nil), "seed \(seed), \(length) bytes of \(key)")
          try #require(found == (sorted.indices.contains(next) ? sorted[next] : nil), "seed \(seed), \(key)")
        }
      }
    }
  }

  /// C's callers hold that copy until the cursor moves. A new one would often have the same address, but not the mark.
  @Test(arguments: [0, 5000]) func aCountKeepsTheCopyOfALongKey(length: Int) throws {
    let directory = try TemporaryDirectory()
    let database = try Database.open(directory.file("db"))
    try database.write { try $0.put($0.openTree("t"), [UInt8](repeating: 1, count: 5000), []) }
    try database.withSnapshot { snapshot in
      var cursor = try #require(try snapshot.slice(named: "t")).cursor()
      _ = try cursor.first()
      let key = UnsafeMutableRawBufferPointer(mutating: try cursor.key)
      key[4000] = 2
      let (count, mark) = (try cursor.countGroup(length: length), key[4000])
      #expect(count == 1 && mark == 2)
      _ = consume cursor
    }
  }
}
