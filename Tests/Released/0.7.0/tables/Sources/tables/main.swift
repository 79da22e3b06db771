// A program written against 0.7.0's typed tables. usage: tables write|check FILE
import Foundation
import NeedletailTables

let database = try Database.open(CommandLine.arguments[2])
let writes = CommandLine.arguments[1] == "write"
var wrong: [String] = []

/// `keys` is in the order that a scan must return.
@MainActor func table<Key: TableKey, Plain: Equatable>(_ name: String, _ keys: [Key], _ plain: (Key) -> Plain) throws {
  let table = Table<Key, Void>(name, values: .empty)
  if writes { try database.update(.durable) { for key in keys.reversed() { try $0.put(key, in: table) } } }
  if try database.read({ try $0.keys(in: table) }).map(plain) != keys.map(plain) { wrong.append(name) }
}

let dates = [
  Date.distantPast, Date(timeIntervalSince1970: -0.5), Date(timeIntervalSince1970: 1_700_000_000.123456),
  .distantFuture,
]
try table("dates", dates.map { DateKey($0) }, \.value)
try table("doubles", [-.infinity, -2, -1, 0, .leastNonzeroMagnitude, 1.5, .infinity].map { DoubleKey($0) }, \.value)
try table("floats", [-.infinity, -2, -1, 0, .leastNonzeroMagnitude, 1.5, .infinity].map { FloatKey($0) }, \.value)
try table("flags", [BoolKey(false), BoolKey(true)], \.value)
try table("data", [Data([0]), Data([0, 0]), Data([0, 255]), Data([255])].map { DataKey($0) }, \.value)
try table("optionals", [nil, Int64.min, 0, 7].map { OptionalKey($0) }, \.value)

let (old, wide) = (Table<Int32, Data>("old", values: .data), Table<Int64, Data>("files", values: .data))
let contents = (0..<40).map { Data(repeating: UInt8($0), count: $0 * 250) }
if writes {
  try database.update(.durable) {
    for (id, content) in contents.enumerated() {
      try $0.put(Int32(id), content, in: Table<Int32, Data>("files", values: .data))
    }
  }
}
let widen = Migration("wide IDs") { update in
  guard try update.renameTree("files", to: "old") else { return }
  try update.forEach(in: old) { try update.put(Int64($0), $1, in: wide) }
  try update.dropTree("old")
}
let ran = try database.migrate(writes ? [widen] : [widen, Migration("later") { _ in }])
if ran != [writes ? "wide IDs" : "later"] { wrong.append("migrations: \(ran)") }
if try database.read({ try $0.rows(in: wide) }).map(\.value) != contents { wrong.append("migrated rows") }
print(wrong.isEmpty ? "ok" : "wrong: \(wrong)")
