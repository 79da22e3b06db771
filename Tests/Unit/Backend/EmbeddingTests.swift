// The engine as an embedding application sees it. These tests use only the public API.

import NeedletailBackend
import Testing

struct EmbeddingTests {
  private func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

  /// Releasing a database closes it, but only after its last reader is released.
  @Test func aReleasedDatabaseClosesAfterItsLastReader() throws {
    let directory = try TemporaryDirectory()
    let path = directory.file("db")
    var reader: Reader? = try Database.open(path).reader()
    #expect(throws: DatabaseError.inUse(path: path)) { try Database.open(path) }
    #expect(open(&reader) < .max)
    reader = nil
    var other = DatabaseOptions()
    other.readOnly = true
    for _ in 0..<2 { _ = try Database.open(path, other) }
    try Database.open(path).update(.durable) { _ = try $0.tree("t") }
    #expect(try Database.open(path).tree(named: "t") != nil)
  }

  private func open(_ reader: inout Reader?) -> UInt64 { reader?.begin().transaction ?? .max }

  @Test func durableWritesCanBeReadAndScannedAfterReopening() throws {
    let directory = try TemporaryDirectory()
    let path = directory.file("fruit")
    do {
      let database = try Database.open(path)
      try database.update(.durable) { update in
        let fruit = try update.tree("fruit")
        for (name, colour) in [("apple", "red"), ("banana", "yellow"), ("cherry", "dark red")] {
          try update.put(bytes(name).span.bytes, bytes(colour).span.bytes, in: fruit)
        }
        #expect(try update.delete(bytes("banana").span.bytes, in: fruit))
        #expect(try update.get(bytes("apple").span.bytes, in: fruit) == bytes("red"))
        #expect(update.count(in: fruit) == 2)
      }
      database.close()
    }
    let database = try Database.open(path)
    defer { database.close() }
    var reader = try database.reader()
    let transaction = reader.begin()
    let fruit = try transaction.tree("fruit")
    #expect(fruit.count == 2)
    let length = try fruit.get(bytes("cherry").span.bytes)?.byteCount
    #expect(length == 8)
    let isMissing = try fruit.get(bytes("banana").span.bytes) == nil
    #expect(isMissing)
    #expect(try fruit.rank(of: bytes("b").span.bytes) == 1)

    var cursor = fruit.cursor()
    var names: [String] = []
    var more = try cursor.first()
    while more {
      if let key = try cursor.key() { names.append(key.withUnsafeBytes { String(decoding: $0, as: UTF8.self) }) }
      more = try cursor.next()
    }
    #expect(names == ["apple", "cherry"])
  }

  /// A reader caches the tree that it used last. The cache must not be used after the tree has changed or was dropped.
  @Test func aReusedReaderSeesThatATreeItReadBeforeWasUpdatedDroppedOrRecreated() throws {
    let directory = try TemporaryDirectory()
    let database = try Database.open(directory.file("db"))
    let key = bytes("key")
    func put(_ value: String, _ tree: String) throws {
      try database.update(.published) { try $0.put(key.span.bytes, bytes(value).span.bytes, in: $0.tree(tree)) }
    }
    var reader = try database.reader()
    func length(_ tree: String) throws -> Int? {
      try reader.read { try $0.tree(tree).get(key.span.bytes)?.byteCount }
    }
    try put("1", "one")
    try put("22", "two")
    for _ in 0..<2 {
      #expect(try length("one") == 1)
      #expect(try length("two") == 2)
      #expect(try length("two") == 2)
    }
    try put("4444", "two")
    #expect(try length("two") == 4)
    try database.update(.published) { _ = try $0.dropTree("two") }
    #expect(throws: DatabaseError.noSuchTree("two")) { try length("two") }
    try database.update(.published) { _ = try $0.tree("two") }
    #expect(try length("two") == nil)
    #expect(try length("one") == 1)
    database.close()
    #expect(throws: DatabaseError.closed) { try length("one") }
  }

  /// Strings of up to 15 bytes are stored inline, longer ones on the heap.
  @Test(arguments: ["é", "a key that is longer than fifteen bytes"])
  func keysAndValuesMayBeStringsArraysOrSpans(_ key: String) throws {
    let directory = try TemporaryDirectory()
    let database = try Database.open(directory.file("db"))
    try database.update(.published) { update in
      let tree = try update.tree("t")
      try update.append("0", "", in: tree)
      try update.append([0x31], [1], in: tree)
      try update.put("2", [2], in: tree)
      try update.put(bytes(key), key, in: tree)
      let values = [
        try update.get([0x30], in: tree), try update.get("1", in: tree),
        try update.get(bytes("2").span.bytes, in: tree),
        try update.get(key, in: tree),
      ]
      #expect(values == [[], [1], [2], bytes(key)])
      let counts = [try update.rank(of: key, in: tree), try update.delete(from: "0", to: "2", in: tree)]
      #expect(counts == [3, 2])
      var cursor = try update.cursor(in: tree)
      _ = try cursor.seek("1")
      try cursor.put("two")
    }
    var reader = try database.reader()
    let snapshot = reader.begin()
    let tree = try snapshot.tree("t")
    var lengths = [try tree.get(key)?.byteCount, try tree.get([0x32])?.byteCount]
    var keys = KeyList()
    keys.append("1")
    keys.append(bytes(key))
    try tree.get(keys) { _, value in lengths.append(value?.byteCount) }
    #expect(lengths == [key.utf8.count, 3, nil, key.utf8.count])
    var cursor = tree.cursor()
    let found = [try cursor.seek(key), try cursor.seek(key + "z")]
    #expect(found == [true, false])
  }

  @Test func openingTwiceEmptyKeysEmptyTreeNamesAndUseAfterCloseEachThrowTheirOwnError() throws {
    let directory = try TemporaryDirectory()
    let database = try Database.open(directory.file("db"))
    #expect(throws: DatabaseError.inUse(path: directory.file("db"))) { try Database.open(directory.file("db")) }
    #expect(throws: DatabaseError.keyLength(0, maximum: 16 << 20)) {
      try database.update(.published) { try $0.put([UInt8]().span.bytes, bytes("v").span.bytes, in: $0.tree("t")) }
    }
    #expect(throws: DatabaseError.treeName("")) { try database.update(.published) { _ = try $0.tree("") } }
    database.close()
    #expect(throws: DatabaseError.closed) { try database.update(.published) { _ = try $0.tree("t") } }
  }

  @Test func anUpdateThatThrowsIsRolledBack() throws {
    struct Abandon: Error {}
    let directory = try TemporaryDirectory()
    let database = try Database.open(directory.file("db"))
    defer { database.close() }
    try database.update(.published) { update in
      try update.put(bytes("k").span.bytes, bytes("1").span.bytes, in: update.tree("t"))
    }
    #expect(throws: Abandon.self) {
      try database.update(.published) { update in
        try update.put(bytes("k").span.bytes, bytes("2").span.bytes, in: update.tree("t"))
        throw Abandon()
      }
    }
    var reader = try database.reader()
    let transaction = reader.begin()
    let value = try transaction.tree("t").get(bytes("k").span.bytes)?.unsafeLoad(as: UInt8.self)
    #expect(value == UInt8(ascii: "1"))
  }
}
