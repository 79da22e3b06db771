// The rows of `report` and `compare` as text, Markdown, CSV or JSON.
import ArgumentParser
import BenchDrivers
import Foundation
import NeedletailSystem

struct ResultTable {
  enum Format: String, CaseIterable, ExpressibleByArgument {
    case text, markdown, csv, json

    var isForScripts: Bool { self == .csv || self == .json }
  }

  struct Cell {
    let key: String
    /// The content in text and Markdown. These formats omit a column that is empty in every row.
    let shown: String
    /// The content in CSV and JSON. Nil if these formats omit the cell.
    let value: Value?

    /// A cell of the same column without content.
    var blank: Cell {
      switch value {
      case .text: .text(key, "")
      case .number: Cell(key: key, shown: "", value: .number(nil))
      case nil: Cell(key: key, shown: "", value: nil)
      }
    }

    static func text(_ key: String, _ text: String) -> Cell { Cell(key: key, shown: text, value: .text(text)) }

    static func data(_ key: String, _ text: String) -> Cell { Cell(key: key, shown: "", value: .text(text)) }

    static func number(_ key: String, _ value: Double?, _ text: (Double) -> String) -> Cell {
      Cell(key: key, shown: value.map(text) ?? "", value: .number(value.flatMap { $0.isFinite ? $0 : nil }))
    }

    static func interval(_ range: ClosedRange<Double>?) -> [Cell] {
      [
        Cell(key: "interval", shown: range.map(span) ?? "", value: nil),
        number("ratio_low", range?.lowerBound) { _ in "" }, number("ratio_high", range?.upperBound) { _ in "" },
      ]
    }
  }

  enum Value {
    case text(String)
    case number(Double?)
  }

  typealias Row = [Cell]

  /// All rows have the same keys.
  let rows: [Row]
  var hidden: Set<String> = []
  var headings: [String: String] = [:]

  /// CSV has no place for the heading and the notes, so they go to standard error. `opening` has lines of
  /// Markdown, which only that format shows.
  func write(_ format: Format, heading: String, opening: [String] = [], notes: [String]) {
    switch format {
    case .text: print(([heading] + aligned + notes).joined(separator: "\n"))
    case .markdown:
      let start = [Self.markdown(heading), ""] + opening
      print((start + markdown + notes.map { "\n" + Self.markdown($0) }).joined(separator: "\n"))
    case .json:
      let list = notes.map(\.jsonQuoted).joined(separator: ",")
      print("{\"results\":[\n\(json)\n],\"notes\":[\(list)],\"heading\":\(heading.jsonQuoted)}")
    case .csv:
      print(csv)
      printError(([heading] + notes).joined(separator: "\n"))
    }
  }

  /// Each column's heading and cells.
  private var columns: [(cells: [String], isNumber: Bool)] {
    (rows.first ?? []).enumerated().compactMap { i, first in
      if hidden.contains(first.key) || rows.allSatisfy({ $0[i].shown.isEmpty }) { return nil }
      let cells = [headings[first.key] ?? first.key.replacing("_", with: " ")] + rows.map { $0[i].shown }
      if case .number = first.value { return (cells, true) }
      return (cells, false)
    }
  }

  var aligned: [String] {
    let texts = columns.map { column in
      // Shorten a long cell in the middle, because long names often differ at their end.
      let cells = column.cells.map { $0.count <= 48 ? $0 : String($0.prefix(16)) + "…" + String($0.suffix(31)) }
      let width = cells.map(\.count).max() ?? 0
      return cells.map { padded($0, column.isNumber ? width : -width) }
    }
    return (0...rows.count).map { i in
      String(texts.map { $0[i] }.joined(separator: "  ").reversed().drop { $0 == " " }.reversed())
    }
  }

  var markdown: [String] {
    let columns = columns
    var lines = (0...rows.count).map { i in columns.map { Self.markdown($0.cells[i]) } }
    lines.insert(columns.map { $0.isNumber ? "---:" : "---" }, at: 1)
    return lines.map { "| " + $0.joined(separator: " | ") + " |" }
  }

  static func markdown(_ text: String) -> String {
    // Escape by Unicode scalar, so that a combining mark cannot hide the character before it.
    text.unicodeScalars.map { ("\\`*_[]<>|&~#$@".unicodeScalars.contains($0) ? "\\" : "") + String($0) }.joined()
  }

  private var csv: String {
    let keys = (rows.first ?? []).filter { $0.value != nil }.map(\.key)
    let lines = rows.map { row in
      row.compactMap(\.value).map { value -> String in
        switch value {
        case .number(let number): number.map(JSONLine.figure) ?? ""
        case .text(let text): Self.csv(text)
        }
      }
    }
    return ([keys] + lines).map { $0.joined(separator: ",") }.joined(separator: "\n")
  }

  static func csv(_ text: String) -> String {
    // Spreadsheets evaluate text that starts like a formula. An apostrophe prevents that.
    let isFormula = text.utf8.first { $0 != UInt8(ascii: " ") }.map("=+-@\t\r".utf8.contains) ?? false
    let escaped = (isFormula ? "'" : "") + text.unicodeScalars.map { $0 == "\"" ? "\"\"" : String($0) }.joined()
    return text.utf8.contains(where: ",;\"\n\r".utf8.contains) ? "\"" + escaped + "\"" : escaped
  }

  private var json: String {
    rows.map { row in
      var line = JSONLine()
      for cell in row {
        if case .text(let text) = cell.value { line.add(cell.key, text) }
        if case .number(let number) = cell.value { line.add(cell.key, figure: number ?? .nan) }
      }
      return line.line
    }.joined(separator: ",\n")
  }
}
