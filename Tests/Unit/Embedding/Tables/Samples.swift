// Random keys of every type, with their order as the manual states it.

import Foundation
import NeedletailTables
@_exported import TestSupport

protocol Sample: TableKey {
  /// Few enough values that keys often share parts, with all of the awkward ones.
  static func sample(_ random: inout SeededGenerator) -> Self
  /// Keys are equal, and are ordered, as these lists. They do not depend on the encoding.
  var parts: [Part] { get }
}

enum Part: Hashable, Comparable {
  case signed(Int128)
  case unsigned(UInt128)
  case bytes([UInt8])
  /// Nil for NaN, which comes last.
  case real(Double?)

  static func < (a: Part, b: Part) -> Bool {
    switch (a, b) {
    case (.signed(let a), .signed(let b)): a < b
    case (.unsigned(let a), .unsigned(let b)): a < b
    case (.bytes(let a), .bytes(let b)): a.lexicographicallyPrecedes(b)
    case (.real(let a), .real(let b)): a.map { a in b.map { a < $0 } ?? true } ?? false
    default: preconditionFailure("keys of one type have parts of the same types")
    }
  }
}

extension Sample {
  func precedes(_ other: Self) -> Bool { parts.lexicographicallyPrecedes(other.parts) }

  func isWithin(_ from: Self?, _ to: Self?) -> Bool { from.map(precedes) != true && to.map(precedes) != false }
}

extension Sample where Self: FixedWidthInteger {
  static func sample(_ random: inout SeededGenerator) -> Self {
    let edges: [Self] = [
      .min, .min + 1, 0, 1, ~0, Self(truncatingIfNeeded: 0xFF), Self(truncatingIfNeeded: 0x100), .max,
    ]
    return random.chance(70) ? random.pick(edges) : Self.random(in: .min ... .max, using: &random)
  }

  var parts: [Part] { [Self.isSigned ? .signed(Int128(self)) : .unsigned(UInt128(self))] }
}

extension Int: Sample {}
extension Int8: Sample {}
extension Int16: Sample {}
extension Int32: Sample {}
extension Int64: Sample {}
extension Int128: Sample {}
extension UInt: Sample {}
extension UInt8: Sample {}
extension UInt16: Sample {}
extension UInt32: Sample {}
extension UInt64: Sample {}
extension UInt128: Sample {}

extension String: Sample {
  static func sample(_ random: inout SeededGenerator) -> String {
    // Swift equates the two spellings of é. The long piece outgrows the encoder's inline buffer.
    let pieces = ["\0", "\0", "\u{1}", "a", "a", "é", "e\u{301}", "\u{10FFFF}", String(repeating: "x\0", count: 40)]
    return (0..<random.below(4)).map { _ in random.pick(pieces) }.joined()
  }

  var parts: [Part] { [.bytes(Array(utf8))] }
}

extension [UInt8]: Sample {
  static func sample(_ random: inout SeededGenerator) -> [UInt8] {
    (0..<random.below(5)).map { _ in random.pick([0, 0, 1, 0xFE, 0xFF, 0xFF]) }
  }

  var parts: [Part] { [.bytes(self)] }
}

extension UUID: Sample {
  static func sample(_ random: inout SeededGenerator) -> UUID {
    UUID(uuid: unsafeBitCast(UInt128.sample(&random), to: uuid_t.self))
  }

  var parts: [Part] { [.bytes(Array(uuidString.utf8))] }
}

extension BinaryFloatingPoint where RawSignificand: FixedWidthInteger {
  static func sample(_ random: inout SeededGenerator) -> Self {
    let edges: [Self] = [
      0, 1, Self(1).nextUp, .leastNonzeroMagnitude, .leastNormalMagnitude, .greatestFiniteMagnitude, .infinity, .nan,
      .signalingNaN,
    ]
    let any = Self(
      sign: .plus, exponentBitPattern: RawExponent(random.below(1 << exponentBitCount)),
      significandBitPattern: RawSignificand.random(in: 0..<1 << significandBitCount, using: &random))
    let magnitude = random.chance(60) ? random.pick(edges) : any
    return random.chance(50) ? -magnitude : magnitude
  }

  var part: Part { .real(isNaN ? nil : Double(self)) }
}

extension DoubleKey: Sample {
  static func sample(_ random: inout SeededGenerator) -> Self { Self(.sample(&random)) }

  var parts: [Part] { [value.part] }
}

extension FloatKey: Sample {
  static func sample(_ random: inout SeededGenerator) -> Self { Self(.sample(&random)) }

  var parts: [Part] { [value.part] }
}

extension DateKey: Sample {
  static func sample(_ random: inout SeededGenerator) -> Self {
    Self(Date(timeIntervalSinceReferenceDate: .sample(&random)))
  }

  var parts: [Part] { [value.timeIntervalSinceReferenceDate.part] }
}

extension BoolKey: Sample {
  static func sample(_ random: inout SeededGenerator) -> Self { Self(random.chance(50)) }

  var parts: [Part] { [.unsigned(value ? 1 : 0)] }
}

extension DataKey: Sample {
  /// A slice, whose indices do not begin at 0.
  static func sample(_ random: inout SeededGenerator) -> Self { Self(Data([7] + [UInt8].sample(&random)).dropFirst()) }

  var parts: [Part] { [.bytes(Array(value))] }
}

extension OptionalKey: Sample where Wrapped: Sample {
  static func sample(_ random: inout SeededGenerator) -> Self { Self(random.chance(30) ? nil : .sample(&random)) }

  var parts: [Part] { value.map { [.unsigned(1)] + $0.parts } ?? [.unsigned(0)] }
}

extension Pair: Sample where First: Sample, Second: Sample {
  static func sample(_ random: inout SeededGenerator) -> Self { Pair(.sample(&random), .sample(&random)) }

  var parts: [Part] { first.parts + second.parts }
}

/// A user's struct, which cannot tell the decoder that its string is the last part.
struct Visit: Sample, Codable {
  var day: Int16
  var page: String

  static func sample(_ random: inout SeededGenerator) -> Visit { Visit(day: .sample(&random), page: .sample(&random)) }

  var parts: [Part] { day.parts + page.parts }
}

extension Visit {
  func encode(to encoder: inout KeyEncoder) {
    day.encode(to: &encoder)
    page.encode(to: &encoder)
  }

  init(from decoder: inout KeyDecoder) throws {
    day = try Int16(from: &decoder)
    page = try String(from: &decoder)
  }
}

/// Its `init` rejects the decoder's first guess for `odd`.
enum Status: String, Sample, CaseIterable {
  case open, paid
  case odd = "x\0\0y"

  static func sample(_ random: inout SeededGenerator) -> Status { random.pick(allCases) }

  var parts: [Part] { rawValue.parts }
}

let sampleTypes: [any Sample.Type] = [
  Int.self, Int8.self, Int16.self, Int32.self, Int64.self, Int128.self, UInt.self, UInt8.self, UInt16.self, UInt32.self,
  UInt64.self, UInt128.self, String.self, [UInt8].self, UUID.self, Visit.self, Status.self, Pair<String, Int64>.self,
  Pair<[UInt8], [UInt8]>.self, Pair<Pair<String, Int8>, [UInt8]>.self, Pair<UUID, Pair<[UInt8], String>>.self,
  Pair<Pair<[UInt8], String>, Pair<Status, Visit>>.self, DoubleKey.self, FloatKey.self, DateKey.self, BoolKey.self,
  DataKey.self,
  OptionalKey<String>.self, OptionalKey<OptionalKey<Int8>>.self,
  Pair<DataKey, Pair<OptionalKey<DataKey>, DateKey>>.self,
  Pair<String, OptionalKey<Visit>>.self,
]

/// A database in a directory of its own.
struct Fixture {
  let directory: TemporaryDirectory
  let database: Database

  init() throws {
    directory = try TemporaryDirectory()
    var options = DatabaseOptions()
    // Small pages give deep trees and long keys with few rows.
    (options.pageSize, options.savesAtClose, options.syncInterval) = (512, false, nil)
    database = try Database.open(directory.file("db"), options)
  }
}
