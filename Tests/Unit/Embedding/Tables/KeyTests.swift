// The encoding of keys: its test vectors, and its properties for every type.

import Foundation
import NeedletailDumps
import NeedletailTables
import Testing

struct KeyTests {
  @Test(arguments: seeds(2)) func decodingReversesEncodingAndBytesHaveTheDocumentedOrder(seed: UInt64) throws {
    func check<Key: Sample>(_: Key.Type) throws {
      var random = SeededGenerator(seed)
      let keys = (0..<300).map { _ in Key.sample(&random) }.sorted { $0.precedes($1) }
      let encoded = keys.map { KeyEncoder.encode($0) }
      for (key, bytes) in zip(keys, encoded) {
        let decoded = try KeyDecoder.decode(Key.self, from: bytes.span.bytes)
        try #require(decoded.parts == key.parts, "seed \(seed), \(Key.self)")
      }
      for i in keys.indices.dropFirst() {
        let isInOrder = encoded[i - 1].lexicographicallyPrecedes(encoded[i])
        try #require(
          keys[i - 1].precedes(keys[i]) ? isInOrder : encoded[i - 1] == encoded[i], "seed \(seed), \(keys[i])")
      }
    }
    for type in sampleTypes { try check(type) }
  }

  @Test(arguments: seeds(2)) func damagedBytesAreRejectedOrAreTheEncodingOfAnotherKey(seed: UInt64) throws {
    func check<Key: Sample>(_: Key.Type) throws -> Int {
      var random = SeededGenerator(seed)
      return try (0..<300).count { _ in
        var bytes = KeyEncoder.encode(Key.sample(&random))
        let start = random.below(bytes.count + 1)
        bytes.replaceSubrange(start..<min(bytes.count, start + random.below(3)), with: [UInt8].sample(&random))
        guard let key = try? KeyDecoder.decode(Key.self, from: bytes.span.bytes) else { return true }
        try #require(KeyEncoder.encode(key) == bytes, "seed \(seed), \(Key.self)")
        return false
      }
    }
    for type in sampleTypes {
      let rejected = try check(type)
      #expect((rejected == 0) == (type == [UInt8].self || type == DataKey.self), "seed \(seed), \(type)")
    }
  }

  @Test(arguments: seeds(2)) func aDuplicateOfADumpIsAPairOfByteArrays(seed: UInt64) {
    var random = SeededGenerator(seed)
    for _ in 0..<300 {
      let (key, value) = ([UInt8].sample(&random), [UInt8].sample(&random))
      #expect(Duplicates.join(key, value) == KeyEncoder.encode(Pair(key, value)), "seed \(seed)")
      for bytes in [Duplicates.join(key, value), key + value] {
        let pair = try? KeyDecoder.decode(Pair<[UInt8], [UInt8]>.self, from: bytes.span.bytes)
        #expect(
          Duplicates.split(bytes).map { [$0.key, $0.value] } == pair.map { [$0.first, $0.second] }, "seed \(seed)")
      }
    }
  }

  @Test func theIntegersOfADumpAreUnsignedParts() {
    let entry: DatabaseKind.Entry = ([2, 1, 0, 0], [7, 0, 0, 0, 0, 0, 0, 0x80])
    let (key, value): (UInt32, UInt64) = (258, 1 << 63 + 7)
    #expect(DatabaseKind.integerKeys.encode(entry).key == KeyEncoder.encode(key))
    #expect(DatabaseKind.integerDuplicates.encode(entry).key == KeyEncoder.encode(Pair(entry.key, value)))
    // In a pair, the key is escaped and terminated like any byte array.
    let bytes = KeyEncoder.encode(key)
    #expect(DatabaseKind.integerKeysWithDuplicates.encode(entry).key == KeyEncoder.encode(Pair(bytes, entry.value)))
    #expect(DatabaseKind.integerKeysAndDuplicates.encode(entry).key == KeyEncoder.encode(Pair(bytes, value)))
  }

  /// The other tests take a wrapper's number from the wrapper.
  @Test(arguments: seeds(2)) func aWrapperKeepsItsNumberOrDateAndComparesAsItsKeyDoes(seed: UInt64) throws {
    func reread<Key: TableKey>(_ key: Key) throws -> Key {
      let bytes = KeyEncoder.encode(key)
      return try KeyDecoder.decode(Key.self, from: bytes.span.bytes)
    }
    var random = SeededGenerator(seed)
    for _ in 0..<1000 {
      let (a, b, single) = (Double.sample(&random), Double.sample(&random), Float.sample(&random))
      #expect(try reread(DoubleKey(a)).value.part == a.part && reread(FloatKey(single)).value.part == single.part)
      #expect(
        (DoubleKey(a) == DoubleKey(b)) == (a.part == b.part) && (DoubleKey(a) < DoubleKey(b)) == (a.part < b.part))
      let date = Date(timeIntervalSinceReferenceDate: .random(in: -1e9...1e9, using: &random))
      for date in [date, .now, .distantPast, .distantFuture] { #expect(try reread(DateKey(date)).value == date) }
    }
  }

  @Test func aStructAndNestedPairsWithTheSamePartsHaveTheSameBytes() {
    #expect(KeyEncoder.encode(Visit(day: 1, page: "a\0")) == KeyEncoder.encode(Pair(Int16(1), "a\0")))
    #expect(KeyEncoder.encode(Pair(Pair("a", "b"), "c")) == KeyEncoder.encode(Pair("a", Pair("b", "c"))))
  }

  @Test func everyTestVectorHolds() throws {
    let file = URL(fileURLWithPath: #filePath).deletingLastPathComponent().appendingPathComponent("keys.json")
    let vectors = try JSONDecoder().decode([Vector].self, from: Data(contentsOf: file))
    #expect(Set(vectors.flatMap(\.types)) == Set(Vector.kinds.keys))
    for vector in vectors {
      let (bytes, kinds) = (hex(vector.key), try vector.types.map { try #require(Vector.kinds[$0]) })
      let decoded = Parts.$types.withValue(kinds.map(\.type)) {
        try? KeyDecoder.decode(Parts.self, from: bytes.span.bytes)
      }
      let parts = try vector.parts.map { try zip(kinds, $0).map { try #require($0.parse($1) as (any Sample)?) } }
      #expect(decoded?.values.flatMap(\.parts) == parts?.flatMap(\.parts), "\(vector)")
      if let parts { #expect(KeyEncoder.encode(Parts(values: parts)) == bytes, "\(vector)") }
    }
  }
}

private func hex(_ text: String) -> [UInt8] {
  stride(from: 0, to: text.count, by: 2).compactMap { UInt8(text.dropFirst($0).prefix(2), radix: 16) }
}

private struct Vector: Decodable {
  typealias Kind = (type: any Sample.Type, parse: @Sendable (String) -> (any Sample)?)

  let types: [String]
  /// Nil if decoding must fail.
  let parts: [String]?
  let key: String

  static let kinds: [String: Kind] = {
    func integer<Number: Sample & FixedWidthInteger>(_: Number.Type) -> Kind { (Number.self, { Number($0) }) }
    var kinds: [String: Kind] = [:]
    kinds["String"] = (String.self, { @Sendable in $0 })
    kinds["Bytes"] = ([UInt8].self, { @Sendable in hex($0) })
    kinds["UUID"] = (UUID.self, { @Sendable in UUID(uuidString: $0) })
    kinds["Double"] = (DoubleKey.self, { @Sendable in Double($0).map { DoubleKey($0) } })
    kinds["Float"] = (FloatKey.self, { @Sendable in Float($0).map { FloatKey($0) } })
    kinds["Date"] = (
      DateKey.self, { @Sendable in Double($0).map { DateKey(Date(timeIntervalSinceReferenceDate: $0)) } }
    )
    kinds["Bool"] = (BoolKey.self, { @Sendable in Bool($0).map { BoolKey($0) } })
    kinds["Data"] = (DataKey.self, { @Sendable in DataKey(Data(hex($0))) })
    kinds["Optional String"] = (OptionalKey<String>.self, { @Sendable in OptionalKey($0 == "nil" ? nil : $0) })
    for case let type as any (Sample & FixedWidthInteger).Type in sampleTypes { kinds["\(type)"] = integer(type) }
    return kinds
  }()
}

/// A key whose parts have the types in `types`.
private struct Parts: TableKey {
  @TaskLocal static var types: [any Sample.Type] = []

  let values: [any Sample]
}

extension Parts {
  func encode(to encoder: inout KeyEncoder) { for value in values { value.encode(to: &encoder) } }

  init(from decoder: inout KeyDecoder) throws { values = try Self.types.map { try $0.init(from: &decoder) } }
}
