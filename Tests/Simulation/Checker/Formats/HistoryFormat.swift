// Detects the format of a history file from its first line.

enum HistoryFormat {
  case jepsen, keyValue, needletail

  init(_ file: [UInt8]) throws(HistoryError) {
    var lines = Lines(file)
    guard let (number, text) = lines.next() else { throw HistoryError("the file is empty") }
    if text.drop(while: { $0 == 32 || $0 == 9 }).first == UInt8(ascii: "{") {
      let map = try EDNMap(text, line: number)
      self = map["history"] == nil ? .keyValue : .needletail
    } else if let first = text.split(whereSeparator: { $0 == 32 || $0 == 9 }).first,
      ["INFO", "WARN", "DEBUG", "ERROR", "TRACE"].contains(String(decoding: first, as: UTF8.self))
    {
      self = .jepsen
    } else {
      throw HistoryError(line: number, "unknown format: expected a Jepsen log, a key-value log or a Needletail history")
    }
  }
}
