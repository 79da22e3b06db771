// swift-format-ignore-file: AllPublicDeclarationsHaveDocumentation
// A program for 0.6.0 that has conformed standard types to `TableKey`. It must compile, and find the rows that it stored
// then. A conformance in the library would replace these, and none of their encodings is that of the library's wrapper.

import Foundation
import NeedletailTables

extension Date: @retroactive TableKey {
  public func encode(to encoder: inout KeyEncoder) { Int32(timeIntervalSince1970).encode(to: &encoder) }
  public init(from decoder: inout KeyDecoder) throws {
    self.init(timeIntervalSince1970: Double(try Int32(from: &decoder)))
  }
}

extension Double: @retroactive TableKey {
  public func encode(to encoder: inout KeyEncoder) { bitPattern.encode(to: &encoder) }
  public init(from decoder: inout KeyDecoder) throws { self.init(bitPattern: try UInt64(from: &decoder)) }
}

extension Float: @retroactive TableKey {
  public func encode(to encoder: inout KeyEncoder) { bitPattern.encode(to: &encoder) }
  public init(from decoder: inout KeyDecoder) throws { self.init(bitPattern: try UInt32(from: &decoder)) }
}

extension Bool: @retroactive TableKey {
  public func encode(to encoder: inout KeyEncoder) { (self ? "y" : "n").encode(to: &encoder) }
  public init(from decoder: inout KeyDecoder) throws { self = try String(from: &decoder) == "y" }
}

extension Data: @retroactive TableKey {
  public func encode(to encoder: inout KeyEncoder) { base64EncodedString().encode(to: &encoder) }
  public init(from decoder: inout KeyDecoder) throws {
    self = Data(base64Encoded: try String(from: &decoder)) ?? Data()
  }
}

extension Optional: @retroactive TableKey where Wrapped: TableKey {
  public func encode(to encoder: inout KeyEncoder) {
    UInt8(self == nil ? 9 : 8).encode(to: &encoder)
    if let self { self.encode(to: &encoder) }
  }

  public init(from decoder: inout KeyDecoder) throws {
    self = try UInt8(from: &decoder) == 9 ? nil : Wrapped(from: &decoder)
  }
}

// The library has these names too, since 0.7.0.
struct DateKey {}
struct Migration {}

extension Codec<Data> {
  static var data: Self { Codec(encode: { $0.reversed() }, decode: { $0.withUnsafeBytes { Data($0.reversed()) } }) }
}

let database = try Database.open(CommandLine.arguments[1])
var wrong: [String] = []

/// `stored` is the key as 0.6.0 has written it.
@MainActor func check<Key: TableKey & Equatable>(_ key: Key, _ stored: [UInt8]) throws {
  let table = Table<Key, Data>("\(Key.self)", values: .data)
  try database.update(.published) { try $0.put(stored, [1, 2], in: $0.tree(table.name)) }
  let (value, rows) = try database.read { (try $0.get(key, in: table), try $0.rows(in: table)) }
  if value != Data([2, 1]) || rows.map(\.key) != [key] { wrong.append(table.name) }
}

try check(Date(timeIntervalSince1970: 258), [0x80, 0, 1, 2])
try check(-2.0, [0xC0, 0, 0, 0, 0, 0, 0, 0])
try check(Float(-2), [0xC0, 0, 0, 0])
try check(true, Array("y".utf8))
try check(Data([0]), Array("AA==".utf8))
try check(UInt8?.none, [9])
try check(Pair(Bool?.some(false), UInt8?.some(5)), [8, 0x6E, 0, 0, 8, 5])

// These calls have more overloads now.
let pairs = Table<Pair<Bool?, UInt8?>, Data>("\(Pair<Bool?, UInt8?>.self)", values: .data)
let found = try database.read {
  [try $0.rows(in: pairs, prefix: false, after: nil, limit: 1).count, try $0.count(in: pairs)]
}
if found != [1, 1] { wrong.append("a prefix") }

print(wrong.isEmpty ? "own-keys: passed" : "own-keys: wrong rows in \(wrong)")
exit(wrong.isEmpty ? 0 : 1)
