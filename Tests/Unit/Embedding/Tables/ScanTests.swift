// Scans of tables against a sorted array, in both kinds of transaction.

import Foundation
import NeedletailTables
import Testing

/// The rows of one table. A value is its key's position in `keys`.
private struct Model<Key: Sample> {
  let table: Table<Key, Int>
  let keys: [Key]
  let seed: UInt64
  var random: SeededGenerator

  init(seed: UInt64) {
    var random = SeededGenerator(seed)
    let samples = (0..<150).map { _ in Key.sample(&random) }.filter { !KeyEncoder.encode($0).isEmpty }
    keys = Dictionary(samples.map { ($0.parts, $0) }) { first, _ in first }.values.sorted { $0.precedes($1) }
    // A long name makes the tree packed.
    let codec = Codec<Int>(encode: { KeyEncoder.encode($0) }, decode: { try KeyDecoder.decode(Int.self, from: $0) })
    table = Table(String(repeating: "t", count: seed % 2 == 0 ? 40 : 1), values: codec)
    (self.seed, self.random) = (seed, random)
  }

  mutating func someKey() -> Key { random.chance(70) ? random.pick(keys) : Key.sample(&random) }

  mutating func paging() -> (reversed: Bool, limit: Int) {
    (random.chance(50), random.pick([.max, .max, 7, 1, 0, -1]))
  }

  func expect(
    _ rows: [(key: Key, value: Int)], visited: [Int], listed: [Key], count: Int, after: Key?,
    _ paging: (reversed: Bool, limit: Int),
    where isIncluded: (Key) -> Bool
  ) throws {
    let all = keys.indices.filter { i in
      isIncluded(keys[i]) && after.map { paging.reversed ? keys[i].precedes($0) : $0.precedes(keys[i]) } != false
    }
    let expected = Array((paging.reversed ? all.reversed() : all).prefix(max(0, paging.limit)))
    try #require(rows.map(\.value) == expected && visited == expected, "seed \(seed), \(Key.self)")
    for found in [rows.map(\.key), listed] {
      try #require(found.map(\.parts) == expected.map { keys[$0].parts }, "seed \(seed), \(Key.self)")
    }
    try #require(count == keys.count(where: isIncluded), "seed \(seed), \(Key.self)")
  }
}

private protocol Check {
  associatedtype Key: Sample
  static func run(_ model: inout Model<Key>, _ transaction: borrowing some TableReader & ~Copyable & ~Escapable) throws
}

extension Check {
  /// In the update that puts the rows, and in a read transaction.
  static func run(seed: UInt64) throws {
    let fixture = try Fixture()
    var model = Model<Key>(seed: seed)
    try fixture.database.update(.published) { update in
      for i in model.keys.indices.shuffled(using: &model.random) { try update.put(model.keys[i], i, in: model.table) }
      try update.put([0], "the next packed tree", in: update.tree(model.table.name + "+"))
      for _ in 0..<15 { try run(&model, update) }
    }
    try fixture.database.read { for _ in 0..<15 { try run(&model, $0) } }
  }
}

private enum Ranges<Key: Sample>: Check {
  static func run(_ model: inout Model<Key>, _ transaction: borrowing some TableReader & ~Copyable & ~Escapable) throws
  {
    let bounds = (0..<3).map { _ in model.random.chance(50) ? model.someKey() : nil }
    let (table, from, to, after, paging) = (model.table, bounds[0], bounds[1], bounds[2], model.paging())
    var visited: [Int] = []
    try transaction.forEach(in: table, from: from, to: to, after: after, reversed: paging.reversed, limit: paging.limit)
    {
      visited.append($1)
    }
    try model.expect(
      transaction.rows(in: table, from: from, to: to, after: after, reversed: paging.reversed, limit: paging.limit),
      visited: visited,
      listed: transaction.keys(
        in: table, from: from, to: to, after: after, reversed: paging.reversed, limit: paging.limit),
      count: transaction.count(in: table, from: from, to: to), after: after, paging
    ) { $0.isWithin(from, to) }

    let i = model.random.below(model.keys.count)
    let (value, count) = (try transaction.get(model.keys[i], in: table), try transaction.count(in: table))
    #expect(value == i && count == model.keys.count, "seed \(model.seed), \(Key.self)")
  }
}

private enum FirstParts<First: Sample, Second: Sample>: Check {
  static func run(
    _ model: inout Model<Pair<First, Second>>, _ transaction: borrowing some TableReader & ~Copyable & ~Escapable
  ) throws {
    let (table, prefix, paging) = (model.table, model.someKey().first, model.paging())
    let after = model.random.chance(40) ? model.someKey().second : nil
    var visited: [Int] = []
    try transaction.forEach(in: table, prefix: prefix, after: after, reversed: paging.reversed, limit: paging.limit) {
      visited.append($1)
    }
    try model.expect(
      transaction.rows(in: table, prefix: prefix, after: after, reversed: paging.reversed, limit: paging.limit),
      visited: visited,
      listed: transaction.keys(in: table, prefix: prefix, after: after, reversed: paging.reversed, limit: paging.limit),
      count: transaction.count(in: table, prefix: prefix), after: after.map { Pair(prefix, $0) }, paging
    ) { $0.first.parts == prefix.parts }
  }
}

private enum SecondParts<Second: Sample>: Check {
  static func run(
    _ model: inout Model<Pair<Status, Second>>, _ transaction: borrowing some TableReader & ~Copyable & ~Escapable
  ) throws {
    let (table, prefix, paging) = (model.table, model.someKey().first, model.paging())
    let bounds = (0..<2).map { _ in model.random.chance(70) ? model.someKey().second : nil }
    let (from, to, after) = (bounds[0], bounds[1], model.random.chance(30) ? model.someKey().second : nil)
    var visited: [Int] = []
    try transaction.forEach(
      in: table, prefix: prefix, from: from, to: to, after: after, reversed: paging.reversed, limit: paging.limit
    ) { visited.append($1) }
    try model.expect(
      transaction.rows(
        in: table, prefix: prefix, from: from, to: to, after: after, reversed: paging.reversed, limit: paging.limit),
      visited: visited,
      listed: transaction.keys(
        in: table, prefix: prefix, from: from, to: to, after: after, reversed: paging.reversed, limit: paging.limit),
      count: transaction.count(in: table, prefix: prefix, from: from, to: to), after: after.map { Pair(prefix, $0) },
      paging
    ) { $0.first.parts == prefix.parts && $0.second.isWithin(from, to) }
  }
}

private enum MiddleParts<Second: Sample>: Check {
  static func run(
    _ model: inout Model<Pair<Status, Pair<Second, [UInt8]>>>,
    _ transaction: borrowing some TableReader & ~Copyable & ~Escapable
  ) throws {
    let (table, prefix, paging) = (model.table, model.someKey().first, model.paging())
    let bounds = (0..<2).map { _ in model.random.chance(70) ? model.someKey().second.first : nil }
    let (from, to, after) = (bounds[0], bounds[1], model.random.chance(30) ? model.someKey().second : nil)
    var visited: [Int] = []
    try transaction.forEach(
      in: table, prefix: prefix, from: from, to: to, after: after, reversed: paging.reversed, limit: paging.limit
    ) { visited.append($1) }
    try model.expect(
      transaction.rows(
        in: table, prefix: prefix, from: from, to: to, after: after, reversed: paging.reversed, limit: paging.limit),
      visited: visited,
      listed: transaction.keys(
        in: table, prefix: prefix, from: from, to: to, after: after, reversed: paging.reversed, limit: paging.limit),
      count: transaction.count(in: table, prefix: prefix, from: from, to: to), after: after.map { Pair(prefix, $0) },
      paging
    ) { $0.first.parts == prefix.parts && $0.second.first.isWithin(from, to) }
  }
}

private enum Beginnings<Key: Sample & Collection>: Check {
  static func run(_ model: inout Model<Key>, _ transaction: borrowing some TableReader & ~Copyable & ~Escapable) throws
  {
    let (table, prefix, paging) = (model.table, model.someKey(), model.paging())
    let after = model.random.chance(40) ? model.someKey() : nil
    var visited: [Int] = []
    try transaction.forEach(in: table, prefix: prefix, after: after, reversed: paging.reversed, limit: paging.limit) {
      visited.append($1)
    }
    try model.expect(
      transaction.rows(in: table, prefix: prefix, after: after, reversed: paging.reversed, limit: paging.limit),
      visited: visited,
      listed: transaction.keys(in: table, prefix: prefix, after: after, reversed: paging.reversed, limit: paging.limit),
      count: transaction.count(in: table, prefix: prefix), after: after, paging
    ) { KeyEncoder.encode($0).starts(with: KeyEncoder.encode(prefix)) }
  }
}

struct ScanTests {
  @Test(arguments: seeds(2)) func aRangeHasExactlyItsRowsForEveryKeyType(seed: UInt64) throws {
    func check<Key: Sample>(_: Key.Type) throws { try Ranges<Key>.run(seed: seed) }
    for type in sampleTypes { try check(type) }
  }

  @Test(arguments: seeds(2)) func aPrefixHasExactlyItsRowsForEveryKeyType(seed: UInt64) throws {
    func check<First: Sample>(_: First.Type) throws { try FirstParts<First, [UInt8]>.run(seed: seed) }
    for type in sampleTypes { try check(type) }
    try FirstParts<String, Pair<Int64, String>>.run(seed: seed)
    try Beginnings<String>.run(seed: seed)
    try Beginnings<[UInt8]>.run(seed: seed)
  }

  @Test(arguments: seeds(2)) func aRangeWithinAPrefixHasExactlyItsRowsForEveryKeyType(seed: UInt64) throws {
    func check<Second: Sample>(_: Second.Type) throws {
      try SecondParts<Second>.run(seed: seed)
      try MiddleParts<Second>.run(seed: seed)
    }
    for type in sampleTypes { try check(type) }
  }

  @Test(arguments: seeds(4)) func aDeletionRemovesExactlyTheRowsThatItSelects(seed: UInt64) throws {
    typealias Key = Pair<UInt8, Pair<[UInt8], UInt8>>
    struct Undo: Error {}
    var model = Model<Key>(seed: seed)
    let (fixture, table, keys) = (try Fixture(), model.table, model.keys)
    let next = Table<Int, Void>(table.name + "+", values: .empty)
    try fixture.database.update(.published) { update in
      #expect(try update.delete(in: table, prefix: 0) == 0)
      for (i, key) in keys.enumerated() { try update.put(key, i, in: table) }
      try update.put(0, in: next)
    }
    // Without the record of its key type, the table can also be used with byte arrays.
    try fixture.database.update(.published) { _ = try $0.dropTree("needletail.key-types") }
    func check(_ delete: (borrowing Update) throws -> Int, where isSelected: (Key) -> Bool) throws {
      do {
        try fixture.database.update(.published) { update in
          let (deleted, left) = (try delete(update), try update.rows(in: table).map(\.value))
          #expect(
            deleted == keys.count(where: isSelected) && left == keys.indices.filter { !isSelected(keys[$0]) },
            "seed \(seed)")
          #expect(try update.count(in: next) == 1)
          throw Undo()
        }
      } catch is Undo {}
    }
    for _ in 0..<50 {
      let bounds = (0..<2).map { _ in model.random.chance(70) ? model.someKey() : nil }
      let (from, to, prefix) = (bounds[0], bounds[1], model.someKey().first)
      try check({ try $0.delete(in: table, from: from, to: to) }, where: { $0.isWithin(from, to) })
      try check(
        { try $0.delete(in: table, prefix: prefix, from: from?.second, to: to?.second) },
        where: { $0.first == prefix && $0.second.isWithin(from?.second, to?.second) })
      try check(
        { try $0.delete(in: table, prefix: prefix, from: from?.second.first, to: to?.second.first) },
        where: { $0.first == prefix && $0.second.first.isWithin(from?.second.first, to?.second.first) })
      try check(
        { try $0.delete(in: Table<[UInt8], Void>(table.name, values: .empty), prefix: [prefix]) },
        where: { $0.first == prefix })
    }
  }

  @Test func aDeletionWithAnotherKeyTypeIsRejected() throws {
    let (fixture, wide) = (try Fixture(), Table<Int64, Void>("t", values: .empty))
    try fixture.database.update(.published) { for id in 1...Int64(20) { try $0.put(id, in: wide) } }
    try fixture.database.update(.published) { update in
      let errors = [
        #expect(throws: TableError.self) {
          try update.delete(in: Table<Int32, Void>("t", values: .empty), from: 0, to: 10)
        },
        #expect(throws: TableError.self) {
          try update.delete(in: Table<Pair<Int32, Int8>, Void>("t", values: .empty), prefix: 0)
        },
      ]
      #expect(errors.allSatisfy { $0?.kind == .keyDecoding })
      let deleted = try update.delete(in: wide, from: 0, to: 10)
      #expect(deleted == 9)
    }
  }

  @Test(arguments: seeds(4)) func aScanInAnUpdateFollowsItsEdits(seed: UInt64) throws {
    var random = SeededGenerator(seed)
    let (fixture, reversed) = (try Fixture(), seed % 4 < 2)
    let table = Table<Int, String>(String(repeating: "t", count: seed % 2 == 0 ? 40 : 1), values: .utf8)
    let other = Table<Int, String>(String(repeating: "u", count: 40), values: .utf8)
    var model = Dictionary(uniqueKeysWithValues: stride(from: 0, to: 2_000, by: 4).map { ($0, "old") })
    try fixture.database.update(.published) { for key in model.keys.sorted() { try $0.put(key, "old", in: table) } }
    var last = reversed ? 1_900 : 99
    func next() -> Int? {
      reversed ? (100..<last).last { model[$0] != nil } : (last + 1..<1_900).first { model[$0] != nil }
    }
    try fixture.database.update(.published) { update in
      try update.forEach(in: table, from: 100, to: 1_900, reversed: reversed) { key, value in
        try #require(key == next() && value == model[key], "seed \(seed)")
        last = key
        let near = key + random.pick([0, 0, -4, 4, -1, 1, 40])
        switch random.below(5) {
        case 0, 1: #expect(try update.delete(near, in: table) == (model.removeValue(forKey: near) != nil))
        case 2:
          model[near] = String(repeating: "new", count: random.pick([1, 300]))
          try update.put(near, model[near] ?? "", in: table)
        case 3: try update.put(near, "elsewhere", in: other)
        default: break
        }
      }
    }
    #expect(next() == nil, "seed \(seed)")
    #expect(try fixture.database.read { try $0.rows(in: table).map(\.key) } == model.keys.sorted(), "seed \(seed)")
  }

  @Test func aScanEndsWhenItsTableIsDroppedOrItsClosureThrows() throws {
    struct Stop: Error {}
    let (fixture, table) = (try Fixture(), Table<Int, String>("t", values: .utf8))
    var visited: [Int] = []
    try fixture.database.update(.published) { update in
      for key in 0..<100 { try update.put(key, "value", in: table) }
      #expect(throws: Stop.self) { try update.forEach(in: table) { key, _ in if key == 2 { throw Stop() } } }
      try update.forEach(in: table) { key, _ in
        visited.append(key)
        if key == 2 { try update.dropTree(table.name) }
      }
    }
    #expect(visited == [0, 1, 2])
  }
}
