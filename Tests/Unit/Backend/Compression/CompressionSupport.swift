// Shared by the tests of compressed trees: edits and reads by a tree's name, and access to what the file stores.

import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

typealias TextRows = [String: [UInt8]]

/// The long name is that of a packed tree.
let compressedNames = ["t", String(repeating: "packed", count: 8)]

func textRows(_ keys: Range<Int>, length: Int = 200, topic: Int = 0) -> TextRows {
  var random = SeededGenerator(UInt64(keys.lowerBound))
  return Dictionary(uniqueKeysWithValues: keys.map { ("\($0)", random.text(length, topic: topic)) })
}

extension TextRows {
  func adding(_ rows: TextRows) -> TextRows { merging(rows) { $1 } }
}

extension TrainingSample {
  init(_ text: [UInt8]) throws {
    self = try text.withUnsafeBytes { text in try TrainingSample(count: 1) { _ in text } }
  }

  init(topic: Int) throws {
    var random = SeededGenerator(0)
    try self.init(random.text(16 << 10, topic: topic))
  }
}

extension Update {
  /// Creates a missing tree as a compressed one.
  func set(_ rows: TextRows, in name: String) throws {
    let tree = try anyTree(name, createsCompressed: true)
    for key in rows.keys.sorted() {
      let (bytes, value) = ([UInt8](key.utf8), rows[key] ?? [])
      try putValue(bytes.span.bytes, value.span.bytes, in: tree)
    }
  }

  /// Leaves a compressed tree with only these rows, and with a new dictionary of the number 1.
  func refill(_ name: String, topic: Int, with rows: TextRows) throws {
    let tree = try anyTree(name, createsCompressed: true)
    try deleteAll(in: tree)
    guard try train(emptyTree: name, on: TrainingSample(topic: topic)) else { throw Difference("not trained") }
    try set(rows, in: name)
  }

  /// Stores bytes as they are, under a stored name. Nil deletes the entry.
  func forge(_ key: [UInt8], _ value: [UInt8]?, inStored name: String) throws {
    let place = try batch.openStoredPlace(name)
    batch.catalog.invalidateHandles()
    batch.catalog.noteNewHandle()
    guard let value else { return _ = try batch.delete(key.span.bytes, in: place) }
    try batch.put(key.span.bytes, value.span.bytes, in: place)
  }

  /// Makes the next put of at least `bytes` train, so that a test needs few values.
  func makeTrainingDue(in name: String, at bytes: UInt64 = 100) throws {
    guard var record = try compressedTree(named: name)?.pointee.record else { throw Difference("no record") }
    record.dueBytes = bytes
    try forge(DictionaryRecord.key(0, of: name.utf8), record.stored, inStored: CompressedName.suffix)
  }

  func compare(_ rows: TextRows, in name: String) throws {
    guard let tree = try existingTree(name), count(in: tree) == rows.count else { throw Difference("count of \(name)") }
    for (key, expected) in rows {
      let bytes = [UInt8](key.utf8)
      guard try value(of: bytes.span.bytes, in: tree)?.equals(expected) == true else {
        throw Difference("the writer's value of \(key) in \(name)")
      }
    }
  }
}

extension ReadTransaction {
  /// Uses the dictionaries that the reader has kept from earlier transactions.
  func decoded(_ key: String, in name: String) throws -> [UInt8]? {
    try [UInt8](key.utf8).withUnsafeBytes { key in
      try get(key, inTree: name, keyType: ObjectIdentifier(String.self), { _, _ in }).map { [UInt8]($0) }
    }
  }

  func compare(_ rows: TextRows, in name: String) throws {
    for (key, expected) in rows where try decoded(key, in: name)?.equals(expected) != true {
      throw Difference("a reader's value of \(key) in \(name)")
    }
  }
}

extension SnapshotView {
  /// Loads the dictionaries from the file.
  func compare(_ rows: TextRows, in name: String) throws {
    var count = 0
    try forEachEntry(of: name) { key, value in
      let key = String(decoding: key, as: UTF8.self)
      guard rows[key]?.equals([UInt8](value)) == true else { throw Difference("the value of \(key) in \(name)") }
      count += 1
    }
    guard count == rows.count else { throw Difference("\(count) entries of \(rows.count) in \(name)") }
  }

  func storedEntries(of stored: String) throws -> [(key: [UInt8], value: [UInt8])] {
    guard let slice = try [UInt8](stored.utf8).withUnsafeBytes({ try storedSlice(named: $0) }) else { return [] }
    var cursor = slice.cursor()
    var entries: [(key: [UInt8], value: [UInt8])] = []
    while try entries.isEmpty ? cursor.first() : cursor.next() {
      entries.append((try [UInt8](cursor.key), try [UInt8](cursor.value)))
    }
    return entries
  }

  func dictionaryRecord(of name: String) throws -> DictionaryRecord {
    guard let record = try withTree(named: name, { $1?.pointee.record }) else { throw Difference("no record") }
    return record
  }

  /// Throws unless the tree of dictionaries has exactly the entries that the compressed trees need.
  func checkDictionaryEntries() throws {
    var expected: Set<[UInt8]> = []
    for name in try allTreeNames() where try isCompressed(name) {
      for number in 0...(try dictionaryRecord(of: name).count) {
        expected.insert(DictionaryRecord.key(number, of: name.utf8))
      }
    }
    let found = Set(try storedEntries(of: CompressedName.suffix).map(\.key))
    guard found == expected else { throw Difference("dictionary entries: \(found.symmetricDifference(expected))") }
    guard try hasCompressedTrees() == !expected.isEmpty else { throw Difference("an empty tree of dictionaries") }
  }
}

extension Database {
  static func simulated(_ store: SimulatedPageStore = SimulatedPageStore(), pageSize: Int = 4096, spills: Bool = false)
    throws -> Database
  {
    try Database(store: store, path: "simulated", options: BackendTests.options(pageSize: pageSize, spills: spills))
  }

  /// Reads the rows with kept dictionaries and with fresh ones.
  func compare(_ rows: TextRows, in name: String) throws {
    try read { try $0.compare(rows, in: name) }
    try withSnapshot { try $0.compare(rows, in: name) }
  }

  func dictionaryCount(of name: String) throws -> Int { try withSnapshot { try $0.dictionaryRecord(of: name).count } }

  /// The numbers of the dictionaries that the tree's values use, and 0 if one is stored without codes.
  func dictionariesInUse(by name: String) throws -> Set<Int> {
    let entries = try withSnapshot { try $0.storedEntries(of: name + CompressedName.suffix) }
    return Set(
      entries.map {
        $0.value.withUnsafeBytes { if case .coded(let number, _, _) = EncodedValue($0) { number } else { 0 } }
      })
  }
}
