// Compares cursors that are interleaved with their update's edits with a sorted array. These tests use only the public
// API.

import NeedletailBackend
import Testing

/// A tree as a sorted array, and a cursor's place in it: a key, whether it has an entry or not.
private struct SortedModel {
  var entries: [(key: [UInt8], value: [UInt8])] = []

  /// Index of the first entry whose key is not smaller.
  func index(of key: [UInt8]) -> Int {
    var low = 0
    var high = entries.count
    while low < high {
      let middle = (low + high) / 2
      if lexicographic(entries[middle].key, key) { low = middle + 1 } else { high = middle }
    }
    return low
  }
  func value(_ key: [UInt8]) -> [UInt8]? {
    let i = index(of: key)
    return i < entries.count && entries[i].key == key ? entries[i].value : nil
  }
  func next(_ key: [UInt8]) -> [UInt8]? {
    let i = index(of: key) + (value(key) == nil ? 0 : 1)
    return i < entries.count ? entries[i].key : nil
  }
  func previous(_ key: [UInt8]) -> [UInt8]? {
    let i = index(of: key)
    return i > 0 ? entries[i - 1].key : nil
  }
  mutating func put(_ key: [UInt8], _ value: [UInt8]) {
    let i = index(of: key)
    if self.value(key) == nil { entries.insert((key, value), at: i) } else { entries[i].value = value }
  }
  mutating func delete(_ key: [UInt8]) -> Bool {
    guard value(key) != nil else { return false }
    entries.remove(at: index(of: key))
    return true
  }
}

struct UpdateCursorTests {
  private struct Difference: Error { var what: String }

  private func database(_ directory: TemporaryDirectory, pageSize: Int = 512) throws -> Database {
    var options = DatabaseOptions()
    options.pageSize = pageSize
    options.hugePages = false
    return try Database.open(directory.file("db"), options)
  }

  private func byte(_ value: UInt8) -> [UInt8] { [value] }
  private func key(_ i: Int) -> [UInt8] { Array("key/".utf8) + [0, UInt8(i >> 8), UInt8(i & 255)] }

  /// Entries 0, 2, 4 …, enough of them for three levels of pages.
  private func fill(_ update: borrowing Update, _ count: Int) throws -> TreeName {
    let tree = try update.tree("t")
    for i in 0..<count { try update.put(key(2 * i).span.bytes, key(i).span.bytes, in: tree) }
    return tree
  }

  // MARK: Edits during iteration

  @Test(arguments: [true, false]) func aCursorCanDeleteEveryEntryWhileIterating(forward: Bool) throws {
    let directory = try TemporaryDirectory()
    let database = try database(directory)
    defer { database.close() }
    try database.update(.published) { update in
      let tree = try fill(update, 3000)
      var cursor = try update.cursor(in: tree)
      var seen = 0
      var more = try forward ? cursor.first() : cursor.last()
      while more {
        let expected = key(2 * (forward ? seen : 2999 - seen))
        let isExpected = try cursor.copiedKey() == expected
        guard isExpected, try cursor.delete() else { throw Difference(what: "entry \(seen)") }
        let isGone = try cursor.key() == nil
        guard isGone, try cursor.value() == nil, try !cursor.delete() else { throw Difference(what: "gap \(seen)") }
        seen += 1
        more = try forward ? cursor.next() : cursor.previous()
      }
      #expect(seen == 3000)
      #expect(update.count(in: tree) == 0)
    }
    #expect(try database.check().isClean)
  }

  @Test(arguments: [true, false]) func aCursorThatDeletesEverySecondEntrySkipsNone(forward: Bool) throws {
    let directory = try TemporaryDirectory()
    let database = try database(directory)
    defer { database.close() }
    try database.update(.published) { update in
      let tree = try fill(update, 3000)
      var cursor = try update.cursor(in: tree)
      var seen = 0
      var more = try forward ? cursor.first() : cursor.last()
      while more {
        if seen % 2 == 0 { try cursor.delete() }
        seen += 1
        more = try forward ? cursor.next() : cursor.previous()
      }
      #expect(seen == 3000)
      let left = (0..<3000).filter { ($0 % 2 == 0) != forward }
      var keys = KeyList()
      for i in 0..<3000 { keys.append(key(2 * i).span.bytes) }
      let values = try update.get(keys, in: tree)
      #expect(values.indices.filter { values[$0] != nil } == left)
      #expect(try update.rank(of: key(3000).span.bytes, in: tree) == 750)
    }
  }

  /// The cursor visits entries inserted after its position, but not those before it. Replacing its entry does not move
  /// it.
  @Test func anUpdateCursorVisitsKeysInsertedAheadOfItButNotKeysInsertedBehindIt() throws {
    let directory = try TemporaryDirectory()
    let database = try database(directory)
    defer { database.close() }
    try database.update(.published) { update in
      let tree = try fill(update, 1000)
      var cursor = try update.cursor(in: tree)
      var met: [Int] = []
      var more = try cursor.first()
      while more {
        let value = try #require(try cursor.value())
        let i = Int(value[5]) << 8 | Int(value[6])
        met.append(value.count == 7 ? 2 * i : 2 * i + 1)
        if value.count == 7 {
          try update.put(key(2 * i + 1).span.bytes, (key(i) + [1]).span.bytes, in: tree)
          if i > 0 { try update.put((key(2 * i - 1) + [0]).span.bytes, key(0).span.bytes, in: tree) }
          #expect(try cursor.put([UInt8](repeating: 7, count: i % 300).span.bytes))
          #expect(try cursor.value()?.count == i % 300)
        }
        more = try cursor.next()
      }
      #expect(met == Array(0..<2000))
      #expect(update.count(in: tree) == 2999)
    }
    #expect(try database.check().isClean)
  }

  @Test func anUnpositionedCursorNeitherStepsNorEdits() throws {
    let directory = try TemporaryDirectory()
    let database = try database(directory)
    defer { database.close() }
    try database.update(.published) { update in
      let tree = try update.tree("t")
      var cursor = try update.cursor(in: tree)
      #expect(try !cursor.next() && !cursor.previous() && !cursor.first() && !cursor.last())
      #expect(try !cursor.delete() && !cursor.put(byte(1).span.bytes))
      try update.put(byte(5).span.bytes, byte(6).span.bytes, in: tree)
      #expect(try cursor.seek(byte(3).span.bytes))
      #expect(try cursor.value() == [6])
      #expect(try !cursor.next())
      #expect(try cursor.value() == nil && !cursor.previous() && !cursor.delete())
      #expect(update.count(in: tree) == 1)
    }
  }

  // MARK: Any edits, any moves

  /// Two cursors on one tree, and every edit there is.
  @Test(arguments: seeds(60)) func randomCursorMovesAndEditsMatchASortedArray(seed: UInt64) throws {
    var random = SeededGenerator(seed)
    let directory = try TemporaryDirectory()
    let database = try database(directory, pageSize: [512, 512, 4096][random.below(3)])
    defer { database.close() }
    var model = SortedModel()
    for _ in 0..<4 {
      try database.update(.published) { update in
        let tree = try update.tree("t")
        var cursor = try update.cursor(in: tree)
        var place: [UInt8]?
        var other = try update.cursor(in: tree)
        var otherPlace: [UInt8]?
        for step in 0..<1500 {
          do {
            if random.below(3) == 0 {
              try edit(update, tree, &model, &random)
            } else if random.below(2) == 0 {
              try use(&cursor, &place, &model, &random)
            } else {
              try use(&other, &otherPlace, &model, &random)
            }
          } catch let difference as Difference {
            Issue.record("seed \(seed) step \(step): \(difference.what)")
            return
          }
        }
        #expect(update.count(in: tree) == UInt64(model.entries.count), "seed \(seed)")
      }
      let report = try database.check()
      #expect(report.isClean, "seed \(seed): \(report.problems)")
    }
  }

  private func randomKey(_ random: inout SeededGenerator) -> [UInt8] {
    let shape = [KeyShape.sharedPrefix, .equalHeads, .nested, .short][random.below(4)]
    return shape.key(random.below(400), keyMax: 100)
  }

  private func randomValue(_ random: inout SeededGenerator) -> [UInt8] {
    [UInt8](repeating: UInt8(random.below(256)), count: random.below(12) == 0 ? random.below(3000) : random.below(40))
  }

  /// Makes one edit that bypasses the cursors.
  private func edit(
    _ update: borrowing Update, _ tree: TreeName, _ model: inout SortedModel, _ random: inout SeededGenerator
  ) throws {
    let key = randomKey(&random)
    switch random.below(40) {
    case 0:
      let other = randomKey(&random)
      let (from, to) = lexicographic(key, other) ? (key, other) : (other, key)
      let gone = model.index(of: from)..<model.index(of: to)
      model.entries.removeSubrange(gone)
      let count = try update.delete(from: from.span.bytes, to: to.span.bytes, in: tree)
      guard count == UInt64(gone.count) else { throw Difference(what: "range of \(count), not \(gone.count)") }
    case 1:
      // Appends only while the successor of the last key fits.
      guard let last = model.entries.last?.key, last.count < 100 else { return }
      try update.append((last + [1]).span.bytes, byte(9).span.bytes, in: tree)
      model.put(last + [1], [9])
    case 2:
      guard try update.rank(of: key.span.bytes, in: tree) == UInt64(model.index(of: key)) else {
        throw Difference(what: "rank of \(key)")
      }
    case 3..<18:
      guard try update.delete(key.span.bytes, in: tree) == model.delete(key) else {
        throw Difference(what: "delete of \(key)")
      }
    default:
      let value = randomValue(&random)
      try update.put(key.span.bytes, value.span.bytes, in: tree)
      model.put(key, value)
    }
  }

  /// Moves a cursor or edits through it, then checks its position.
  @_lifetime(cursor: copy cursor)
  private func use(
    _ cursor: inout UpdateCursor, _ place: inout [UInt8]?, _ model: inout SortedModel, _ random: inout SeededGenerator
  ) throws {
    let before = place
    var found: Bool?
    switch random.below(16) {
    case 0:
      let key = randomKey(&random)
      found = try cursor.seek(key.span.bytes)
      let i = model.index(of: key)
      place = i < model.entries.count ? model.entries[i].key : nil
    case 1:
      found = try cursor.first()
      place = model.entries.first?.key
    case 2:
      found = try cursor.last()
      place = model.entries.last?.key
    case 3..<7:
      found = try cursor.next()
      place = place.flatMap { model.next($0) }
    case 7..<11:
      found = try cursor.previous()
      place = place.flatMap { model.previous($0) }
    case 11..<14:
      let isDeleted = try cursor.delete()
      let expected = place.map { model.delete($0) } ?? false
      guard isDeleted == expected else { throw Difference(what: "delete at \(before ?? [])") }
    default:
      let value = randomValue(&random)
      let isPut = try cursor.put(value.span.bytes)
      let expected = place.flatMap { model.value($0) } != nil
      guard isPut == expected else { throw Difference(what: "put at \(before ?? [])") }
      if isPut, let place { model.put(place, value) }
    }
    if let found, found != (place != nil) { throw Difference(what: "found \(found) from \(before ?? [])") }
    let expected = place.flatMap { model.value($0) }
    let key = try cursor.copiedKey()
    guard key == (expected == nil ? nil : place) else { throw Difference(what: "at \(key ?? []), not \(place ?? [])") }
    guard try cursor.value() == expected else { throw Difference(what: "value at \(place ?? [])") }
  }
}

extension UpdateCursor {
  func copiedKey() throws -> [UInt8]? {
    guard let key = try key() else { return nil }
    return key.withUnsafeBytes { [UInt8]($0) }
  }
}
