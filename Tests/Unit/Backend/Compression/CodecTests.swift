// The codec of compressed trees: round trips, the stored format, and damaged input.

import Testing

@testable import NeedletailBackend

/// The input and the output of each step end at a page that faults.
private struct GuardedCodec: ~Copyable {
  let table: SymbolTable
  private let matcher: SymbolMatcher
  private var buffer = ScratchBuffer()
  private let input: GuardedMemory
  private let output: GuardedMemory

  init(_ dictionary: [UInt8], capacity: Int = 2 << 20) throws {
    let (input, output) = (try GuardedMemory(count: capacity), try GuardedMemory(count: capacity))
    guard let table = try SymbolTable(stored: input.place(dictionary, atEnd: true)) else {
      throw Difference("an invalid dictionary")
    }
    matcher = try SymbolMatcher(table.view)
    (self.table, self.input, self.output) = (table, input, output)
  }

  deinit {
    var buffer = buffer
    buffer.free()
  }

  mutating func encode(_ value: [UInt8], number: Int = 1) throws -> [UInt8] {
    let value = input.place(value, atEnd: true)
    if let coded = try EncodedValue.encode(value, dictionary: number, table.view, matcher, &buffer) {
      return [UInt8](coded)
    }
    return [UInt8](try EncodedValue.escape(value, &buffer))
  }

  /// The number is 0 for a value without codes.
  func decode(_ stored: [UInt8]) -> (value: [UInt8], number: Int)? {
    switch EncodedValue(input.place(stored, atEnd: true)) {
    case nil: return nil
    case .verbatim(let value): return ([UInt8](value), 0)
    case .coded(let number, let length, let codes):
      let start = output.bytes.baseAddress! + output.bytes.count - length - SymbolTable.View.slack
      guard table.view.decode(codes.baseAddress!, count: codes.count / 2, to: start, length: length) else { return nil }
      return ([UInt8](UnsafeRawBufferPointer(start: start, count: length)), number)
    }
  }

  /// Returns the stored size.
  @discardableResult mutating func roundTrip(_ value: [UInt8]) throws -> Int {
    let number = 1 + value.count % EncodedValue.dictionariesMax
    let stored = try encode(value, number: number)
    guard let decoded = decode(stored), decoded.value.equals(value) else {
      throw Difference("\(value.count) bytes differ")
    }
    let isAsSpecified =
      decoded.number == 0
      ? stored.equals(value.first == 0xC1 ? [0xC1, 0] + value : value)
      : decoded.number == number && stored.count <= value.count - value.count / 8
    guard isAsSpecified else { throw Difference("\(value.count) bytes are stored as \(stored.count)") }
    return stored.count
  }
}

private func storedDictionary(_ symbols: [[UInt8]]) -> [UInt8] {
  [UInt8(symbols.count & 255), UInt8(symbols.count >> 8)] + symbols.map { UInt8($0.count) } + symbols.joined()
}

/// Knows the first topic, and runs of three bytes.
private func trainedDictionary() throws -> [UInt8] {
  var random = SeededGenerator(0)
  let runs = [0, 0xC1, 0xFF].flatMap { [UInt8](repeating: $0, count: 2000) }
  return try #require(try SymbolTrainer.dictionary(for: TrainingSample(random.text(64 << 10) + runs)))
}

struct CodecTests {
  enum Pattern: CaseIterable {
    case text, otherText, zeros, markers, random, markedText, markedRandom, textThenRandom, randomThenText

    func bytes(_ count: Int, _ random: inout SeededGenerator) -> [UInt8] {
      switch self {
      case .text: random.text(count)
      case .otherText: random.text(count, topic: 1)
      // The encoder pads its input with zeros, which a symbol must not match.
      case .zeros: [UInt8](repeating: 0, count: count)
      case .markers: [UInt8](repeating: 0xC1, count: count)
      case .random: random.bytes(count)
      case .markedText: count == 0 ? [] : [0xC1] + random.text(count - 1)
      case .markedRandom: count == 0 ? [] : [0xC1] + random.bytes(count - 1)
      // These are near the size at which the encoder gives up.
      case .textThenRandom: random.text(count - count * 2 / 5) + random.bytes(count * 2 / 5)
      case .randomThenText: random.bytes(count / 8) + random.text(count - count / 8)
      }
    }
  }

  @Test(arguments: Pattern.allCases, seeds(1))
  func everyLengthRoundTripsAndGrowsByAtMostTwoBytes(pattern: Pattern, seed: UInt64) throws {
    var codec = try GuardedCodec(trainedDictionary())
    var random = SeededGenerator(seed)
    // The header grows at 8, 1,024 and 131,072 bytes.
    for count in Array(0...2100) + [4095, 4096, 4097, 65535, 65536, 65537, 131_071, 131_072, 1 << 20 + 1] {
      let size = try codec.roundTrip(pattern.bytes(count, &random))
      try #require(size <= count + 2)
      if count >= 500, [.text, .zeros, .markers, .markedText].contains(pattern) { try #require(size < count / 2) }
    }
  }

  @Test(arguments: [(7, 2), (8, 3), (1023, 3), (1024, 4), (131_071, 4), (131_072, 5), (1 << 24 - 1, 5), (1 << 24, 6)])
  func theHeaderGrowsAtEachStepOfItsVarint(length: Int, headerSize: Int) throws {
    let runs = (2...32).map { [UInt8](repeating: 7, count: $0) }
    var codec = try GuardedCodec(storedDictionary(runs), capacity: 17 << 20)
    let size = try codec.roundTrip([UInt8](repeating: 7, count: length))
    #expect(size == headerSize + 2 * ((length + 31) / 32))
  }

  /// Two letters make symbols that are prefixes of each other, and equal ones.
  @Test(arguments: seeds(8)) func valuesRoundTripWithAnyValidDictionary(seed: UInt64) throws {
    var random = SeededGenerator(seed)
    let symbols = (0..<random.pick([1, 30, 1000])).map { _ in random.bytes(2 + random.below(31)).map { $0 & 1 } }
    var codec = try GuardedCodec(storedDictionary(symbols))
    for symbol in symbols where symbol.count >= 8 {
      let size = try codec.roundTrip(symbol)
      try #require(size == 5)
    }
    for _ in 0..<200 {
      var value: [UInt8] = []
      for _ in 0..<random.below(12) { value += random.chance(80) ? random.pick(symbols) : random.bytes(1) }
      try codec.roundTrip(Array(value.dropLast(random.below(3))))
    }
  }

  @Test func aDictionaryMayHaveNoSymbolOrOneForEveryCode() throws {
    var empty = try GuardedCodec([0, 0])
    try empty.roundTrip([UInt8](repeating: 1, count: 100))
    func dictionary(count: Int) -> [UInt8] {
      [UInt8(count & 255), UInt8(count >> 8)] + [UInt8](repeating: 32, count: count)
        + [UInt8](count: 32 * count) { ($0 / 32) >> ($0 % 2 * 8) }
    }
    let stored = dictionary(count: 65280)
    var full = try GuardedCodec(stored, capacity: 4 << 20)
    let last = try full.encode(Array(stored.suffix(32)))
    #expect(last == [0xC1, 0x81, 0x04, 0xFF, 0xFF])
    try full.roundTrip(Array(stored.suffix(100_000)))
    #expect(try dictionary(count: 65281).withUnsafeBytes { try SymbolTable(stored: $0) } == nil)
  }

  @Test func equalSamplesTrainEqualDictionariesAndUselessOnesTrainNone() throws {
    #expect(try trainedDictionary().equals(trainedDictionary()))
    var random = SeededGenerator(1)
    for text in [[], [1], random.text(20), random.bytes(200_000)] {
      #expect(try SymbolTrainer.dictionary(for: TrainingSample(text)) == nil)
    }
  }

  @Test(arguments: seeds(2)) func aDamagedValueOrDictionaryStaysWithinItsMemory(seed: UInt64) throws {
    var random = SeededGenerator(seed)
    func damage(_ bytes: [UInt8]) -> [UInt8] {
      var bytes = bytes
      let at = random.below(random.chance(50) ? min(bytes.count, 6) : bytes.count)
      switch random.below(4) {
      case 0: bytes.removeLast(bytes.count - at)
      case 1: bytes += random.bytes(1 + random.below(8))
      case 2: bytes[at] ^= 1 << random.below(8)
      default: bytes[at] = random.pick([0, 1, 0x7F, 0x80, 0xFF])
      }
      return bytes
    }
    let dictionary = try trainedDictionary()
    var codec = try GuardedCodec(dictionary)
    let values = try (0..<50).map { _ in try codec.encode(random.text(50 + random.below(400))) }
    var rejected = 0
    for _ in 0..<10_000 where codec.decode(damage(random.pick(values))) == nil { rejected += 1 }
    #expect(rejected > 5000)
    for _ in 0..<300 {
      do {
        let other = try GuardedCodec(damage(dictionary))
        for value in values { _ = other.decode(value) }
      } catch is Difference {}
    }
  }
}

/// Files hold these bytes, so they must never change.
struct CompressedFormatTests {
  private static let record: [UInt8] = [0, 0, 0x40, 0, 0, 0, 0, 0] + [1, 2, 3, 4, 5, 6, 7, 8]
  private static let dictionary: [UInt8] = [2, 0, 10, 6] + "needletail swift".utf8
  private static let text = [UInt8]("needletail swift!".utf8)
  private static let coded: [UInt8] = [0xC1, 0x91, 0x02, 0, 1, 1, 1, 0x21, 0]

  private func file(record: [UInt8]? = record, dictionary: [UInt8]? = dictionary, value: [UInt8] = coded) throws
    -> Database
  {
    let database = try Database.simulated()
    try database.update(.published) { update in
      try update.forge([0, 0x74], record, inStored: "\0\u{1}z")
      try update.forge([1, 0x74], dictionary, inStored: "\0\u{1}z")
      try update.forge([0x6B], value, inStored: "t\0\u{1}z")
      try update.forge([0x70], [1, 2, 3], inStored: "t\0\u{1}z")
    }
    return database
  }

  /// Each way to read the value throws, and the value without codes stays readable.
  private func expectUndecodable(_ database: Database) throws {
    let (error, key) = (DatabaseError.undecodable(tree: "t"), [UInt8]("k".utf8))
    #expect(throws: error) { try database.read { try $0.decoded("k", in: "t") } }
    #expect(throws: error) { try database.withSnapshot { try $0.forEachEntry(of: "t") { _, _ in } } }
    #expect(throws: error) { try database.update(.published) { try $0.value(of: key.span.bytes, in: $0.anyTree("t")) } }
    #expect(try database.read { try $0.decoded("p", in: "t") } == [1, 2, 3])
    // Clearing the tree repairs it.
    try database.update(.published) { try $0.refill("t", topic: 0, with: textRows(0..<3)) }
    try database.compare(textRows(0..<3), in: "t")
    try database.withSnapshot { try $0.checkDictionaryEntries() }
  }

  @Test func aKnownFileIsReadAndItsValuesAreWrittenAgainInTheSameForm() throws {
    let database = try file()
    try database.compare(["k": Self.text, "p": [1, 2, 3]], in: "t")
    let record = try database.withSnapshot { try $0.dictionaryRecord(of: "t") }
    #expect(record.dueBytes == 4 << 20 && record.count == 1 && record.ids[1] == 0x0807_0605_0403_0201)
    #expect(record.stored == Self.record)
    let rows: TextRows = ["a": Self.text, "b": [], "c": [0xC1], "d": [0xC0, 0xC1], "k": Self.coded, "p": [1, 2, 3]]
    try database.update(.published) { try $0.set(rows, in: "t") }
    let stored = try database.withSnapshot { try $0.storedEntries(of: "t\0\u{1}z").map(\.value) }
    let expected: [[UInt8]] = [Self.coded, [], [0xC1, 0, 0xC1], [0xC0, 0xC1], [0xC1, 0] + Self.coded, [1, 2, 3]]
    #expect(stored == expected)
    try database.compare(rows, in: "t")
  }

  @Test func aNewTreeStoresARecordWithoutDictionaries() throws {
    let database = try Database.simulated()
    try database.update(.published) { try $0.set([:], in: "t") }
    let entries = try database.withSnapshot { try $0.storedEntries(of: "\0\u{1}z") }
    #expect(entries.map(\.key) == [[0, 0x74]] && entries.map(\.value) == [DictionaryRecord().stored])
    #expect(entries[0].value.count == 8)
  }

  private static let damagedValues: [(String, [UInt8])] = [
    ("only the marker", [0xC1]),
    ("half a header", [0xC1, 0x91]),
    ("a header of six bytes", [0xC1, 0x80, 0x80, 0x80, 0x80, 0x80, 0]),
    ("a length without a dictionary", [0xC1, 0x10, 0x21]),
    ("a length of 2 GiB", [0xC1, 0xF1, 0xFF, 0xFF, 0xFF, 0x7F, 0, 1]),
    ("a missing dictionary", [0xC1, 0x92, 0x02, 0, 1, 1, 1, 0x21, 0]),
    ("the last dictionary", [0xC1, 0x9F, 0x02, 0, 1, 1, 1, 0x21, 0]),
    ("half a code", [0xC1, 0x91, 0x02, 0, 1, 1, 1, 0x21]),
    ("too few codes", [0xC1, 0x91, 0x02, 0, 1, 1, 1]),
    ("too many codes", coded + [0x21, 0]),
    ("far too many codes", coded + [UInt8](repeating: 1, count: 2000)),
    ("the first unused code", [0xC1, 0x91, 0x02, 0, 1, 2, 1, 0x21, 0]),
    ("the highest code", [0xC1, 0x91, 0x02, 0xFF, 0xFF, 0, 1, 1, 1, 0x21, 0]),
  ]

  @Test(arguments: damagedValues) func aDamagedValueIsUndecodable(_: String, value: [UInt8]) throws {
    try expectUndecodable(file(value: value))
  }

  private static let damagedDictionaries: [[UInt8]?] = [
    nil, [], [2], [2, 0, 10], [0, 0], [0xFF, 0xFF], Array(dictionary.dropLast()), dictionary + [0],
    [2, 0, 16, 0] + dictionary[4...], [2, 0, 15, 1] + dictionary[4...], [1, 0, 33] + [UInt8](repeating: 1, count: 33),
  ]

  @Test(arguments: damagedDictionaries) func aDamagedDictionaryMakesItsValuesUndecodable(dictionary: [UInt8]?) throws {
    try expectUndecodable(file(dictionary: dictionary))
  }

  private static let damagedRecords: [[UInt8]?] = [
    nil, [], Array(record[..<8]), Array(record[..<15]), record + [0], [UInt8](repeating: 1, count: 8 * 17),
  ]

  @Test(arguments: damagedRecords) func aDamagedRecordMakesCodedValuesUndecodable(record: [UInt8]?) throws {
    try expectUndecodable(file(record: record))
  }

  @Test(arguments: [0, 0xFF] as [UInt8]) func putsSucceedWhateverSizeARecordIsDueAt(byte: UInt8) throws {
    let database = try file(record: [UInt8](repeating: byte, count: 8) + Self.record[8...])
    try database.update(.published) { try $0.set(textRows(0..<20), in: "t") }
    try database.compare(textRows(0..<20).adding(["k": Self.text, "p": [1, 2, 3]]), in: "t")
  }
}
