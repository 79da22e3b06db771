// Result files of every version, several together: which lines belong to which run, and what was measured.
import Foundation

/// What a run's first line tells about all others.
struct Run {
  let fields: [String: Any]
  let text: String

  /// A machine by its hash; by its processor in older files.
  var host: String {
    (fields["host"] as? String) ?? ["cpu", "cores", "memory_bytes"].map { fields.text($0) }.joined(separator: " ")
  }

  /// Version and SHA-256 of what each configuration ran. Older files have none.
  var programs: [String: Any] { fields["programs"] as? [String: Any] ?? [:] }

  func program(_ label: String) -> [String: Any] { programs[label] as? [String: Any] ?? [:] }
}

/// One repetition of one configuration under one load.
struct ResultLine {
  /// The run's name: of several in one file, and of one in several files.
  let run: String
  let fields: [String: Any]
  let text: String

  private var program: String { fields.text(fields["server"] == nil ? "engine" : "server") }

  /// The configuration's name.
  var label: String { fields["label"] == nil ? program : fields.text("label") }

  /// Needletail's: the others are there to compare with.
  var isOurs: Bool { program.lowercased().hasPrefix("needletail") || program == "backend" }

  /// A server that was running already.
  var isTarget: Bool { fields["target"] is String || fields.text("config").hasPrefix("not started by this program") }
}

extension ResultLine {
  /// The axes of a server's configuration other than `reads`.
  var axes: [String] {
    guard fields["server"] != nil else { return [] }
    let memory = fields.number("memory").map { readable($0) + "B of memory" }
    let switches = ["tls", "auth"].filter { fields.flag($0) == true }
    return [counted(fields.text("members"), "member"), "endpoint " + fields.text("endpoint")] + switches
      + [memory].compactMap { $0 }
  }
}

struct Results {
  private(set) var runs: [String: Run] = [:]
  /// Their names as the files have them.
  private(set) var order: [String] = []
  private(set) var lines: [ResultLine] = []
  /// What was left out, and why.
  private(set) var remarks: [String] = []
  private var seen: Set<String> = []

  init(paths: [String]) throws {
    for path in paths { try read(path) }
    if lines.isEmpty {
      throw BenchError("\(paths.joined(separator: ", ")): no measurements follow the header line")
    }
  }

  /// What the first run with such a thing has: a matrix says what it asked.
  func first<Value>(_ field: String, as _: Value.Type) -> Value? {
    order.lazy.compactMap { runs[$0]?.fields[field] as? Value }.first
  }

  private mutating func read(_ path: String) throws {
    var isFolder: ObjCBool = false
    guard FileManager.default.fileExists(atPath: path, isDirectory: &isFolder), !isFolder.boolValue,
      let data = FileManager.default.contents(atPath: path)
    else { throw BenchError("cannot read \(path)") }
    let rows = String(decoding: data, as: UTF8.self).split(whereSeparator: \.isNewline).filter {
      !$0.allSatisfy(\.isWhitespace)
    }
    if rows.isEmpty { throw BenchError("\(path) is empty: needletail-bench writes results with --out") }
    var run = path
    for (number, row) in rows.enumerated() {
      if let fields = try? JSONSerialization.jsonObject(with: Data(row.utf8)) as? [String: Any],
        fields["suite"] is String
      {
        add(fields, String(row), &run)
      } else if number > 0, number == rows.count - 1, data.last != UInt8(ascii: "\n") {
        remarks.append("\(path): the last line is truncated and was ignored; the run may have been interrupted")
      } else {
        throw BenchError("\(path), line \(number + 1): not a needletail-bench result")
      }
    }
  }

  /// `run`: whose lines these are, where they don't tell.
  private mutating func add(_ fields: [String: Any], _ text: String, _ run: inout String) {
    if fields["test"] == nil {
      run = (fields["run"] as? String) ?? text
      if runs[run] == nil { order.append(run) }
      runs[run] = Run(fields: fields, text: text)
    } else {
      let line = ResultLine(run: (fields["run"] as? String) ?? run, fields: withImpliedAxes(fields), text: text)
      // The same file twice is not twice as many repetitions.
      if seen.insert(line.run + text).inserted { lines.append(line) }
    }
  }
}

extension [String: Any] {
  /// For people; empty where there is nothing.
  func text(_ name: String) -> String {
    guard let value = self[name], !(value is NSNull) else { return "" }
    // Other programs write 8 as 8.0.
    if let number = value as? Double, let whole = Int(exactly: number), "\(value)".hasSuffix(".0") { return "\(whole)" }
    return "\(value)"
  }

  /// Also where another program made a text of it.
  func number(_ name: String) -> Double? {
    (self[name] as? NSNumber)?.doubleValue ?? (self[name] as? String).flatMap { Double($0) }
  }

  func flag(_ name: String) -> Bool? { self[name] as? Bool ?? Bool(text(name)) }
}

extension String {
  /// On one line, and without what would change the text around it: files may hold anything.
  var harmless: String {
    var plain = UnicodeScalarView()
    for scalar in unicodeScalars {
      let turns = (0x202A...0x202E).contains(scalar.value) || (0x2066...0x2069).contains(scalar.value)
      if scalar.properties.isWhitespace {
        plain.append(" ")
      } else {
        plain.append(scalar.properties.generalCategory == .control || turns ? "\u{FFFD}" : scalar)
      }
    }
    return String(plain)
  }
}
