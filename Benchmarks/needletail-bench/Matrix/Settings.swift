// Named values from a YAML mapping or from flags. The same code reads both, and no value is ignored silently.
import BenchDrivers
import Foundation
import NeedletailYAML

final class Settings {
  struct Entry {
    let name: String
    let node: YAMLNode
    /// Nil for a flag.
    let line: Int?
  }

  /// What a setting needs in order to take effect.
  private static let requirements = [
    "limit": "the test range", "rates": "an open loop", "distribution": "tests other than multiget",
    "shape key-size value-size": "generated records, without 'data-file' or 'existing'",
    "data-file": "no 'existing'", "dir flags": "an engine, or a server that the benchmark starts", "cert key": "TLS",
    "protocol cacert user insecure-skip-tls-verify max-write-bytes": "a target",
    "rtt leader": "members of needletail or etcd that the benchmark starts",
    "tls auth members replicas endpoint socket memory":
      "a server that the benchmark starts; a target has TLS with https://",
    "operations": "engines and a YCSB workload",
    "reads": "needletail or etcd", "seconds": "servers", "under": "a server that the benchmark starts",
    "program": "a server that the benchmark starts, or the engine c or compressed",
    "options": "no 'flags' or 'target'", "server": "no 'engine' or 'target'", "test": "no 'tests'",
  ]

  /// Names the mapping in errors, such as `a load`.
  private let what: String
  private var entries: [Entry]
  /// The source of the entries that have no line.
  private var flags: Settings?
  private var used: Set<String> = []
  /// The mapping's own line; nil for flags.
  private let line: Int?
  /// Relative paths are looked for here first.
  private let directory: String?

  /// An unknown name is an error, which reports its line and suggests a similar name.
  init(_ node: YAMLNode, line: Int, _ what: String, _ names: [String], directory: String? = nil) throws {
    guard case .mapping(let pairs) = node else {
      throw BenchError("line \(line): \(what) must be a mapping with the keys " + names.joined(separator: ", "))
    }
    (self.what, self.line, self.directory) = (what, line, directory)
    entries = pairs.filter { $0.node != .scalar(nil) }.map { Entry(name: $0.name, node: $0.node, line: $0.line) }
    var seen: Set<String> = []
    for pair in pairs {
      guard names.contains(pair.name) else {
        let hint =
          nearest(pair.name, names).map { "did you mean '\($0)'?" } ?? "expected one of "
          + names.joined(separator: ", ")
        throw BenchError("line \(pair.line): unknown key '\(pair.name)' in \(what); \(hint)")
      }
      if !seen.insert(pair.name).inserted { throw BenchError("line \(pair.line): duplicate key '\(pair.name)'") }
    }
  }

  /// Flags that are not given are nil. `targets` are the values of `--target`, which is repeatable.
  init(flags: KeyValuePairs<String, String?>, targets: [String] = []) {
    (what, line, directory) = ("the command line", nil, nil)
    entries = (Array(flags) + targets.map { ("target", $0) }).compactMap { name, text in
      text.map { Entry(name: name, node: .scalar($0), line: nil) }
    }
  }

  /// These flags once for each `--target`, without the other targets.
  var forEachTarget: [Settings] {
    entries.filter { $0.name == "target" }.map { target in
      let one = Settings(flags: [:])
      (one.entries, one.flags) = (entries.filter { $0.name != "target" } + [target], self)
      return one
    }
  }

  /// The settings of a mapping inside this one.
  func nested(_ node: YAMLNode, line: Int?, _ what: String, _ names: [String]) throws -> Settings {
    try Settings(node, line: line ?? 1, what, names, directory: directory)
  }

  /// The flags among `names` replace the mapping's own values.
  func override(_ names: [String], with flags: Settings) {
    let given = flags.entries.filter { names.contains($0.name) }
    entries = entries.filter { own in !given.contains { $0.name == own.name } } + given
    self.flags = flags
  }

  var names: [String] { entries.map(\.name) }

  func has(_ name: String) -> Bool { entries.contains { $0.name == name } }

  subscript(_ name: String) -> Entry? {
    let entry = entries.first { $0.name == name }
    used.insert(name)
    if let entry, entry.line == nil { flags?.used.insert(name) }
    return entry
  }

  /// `line 7: 'tls'` or `--tls`.
  func place(_ name: String) -> String {
    line(of: name).map { "line \($0): '\(name)'" } ?? "--" + name
  }

  /// Nil for a flag.
  private func line(of name: String) -> Int? {
    guard let entry = entries.first(where: { $0.name == name }) else { return line }
    return entry.line
  }

  func error(_ name: String, _ problem: String) -> BenchError { BenchError("\(place(name)) \(problem)") }

  func required(_ name: String) throws -> Entry {
    guard let entry = self[name] else { throw BenchError("line \(line ?? 1): \(what) needs '\(name)'") }
    return entry
  }

  /// One value.
  func value<Value>(_ name: String, _ expected: String, _ make: (String) -> Value?) throws -> Value? {
    guard let entry = self[name] else { return nil }
    guard case .scalar(let text?) = entry.node else { throw error(name, "must be \(expected)") }
    return try made(name, text, expected, make)
  }

  /// One value, or a list of them. A flag separates them by commas.
  func values<Value>(_ name: String, _ expected: String, _ make: (String) -> Value?) throws -> [Value]? {
    guard let entry = self[name] else { return nil }
    var texts: [String] = []
    if case .scalar(let text?) = entry.node { texts = entry.line == nil ? list(text) : [text] }
    if case .sequence(let nodes) = entry.node {
      for case .scalar(let text?) in nodes { texts.append(text) }
      if texts.count < nodes.count { texts = [] }
    }
    if texts.isEmpty { throw error(name, "must be \(expected)") }
    var seen: Set<String> = []
    return try texts.filter { ["flags", "options", "under", "events"].contains(name) || seen.insert($0).inserted }.map {
      try made(name, $0, expected, make)
    }
  }

  func boolean(_ name: String) throws -> Bool? { try value(name, "yes or no", parseBoolean) }

  func counts(_ name: String, _ range: ClosedRange<Int>) throws -> [Int]? {
    try values(name, "a number from \(range.lowerBound) to \(range.upperBound)") { parseCount($0, range) }
  }

  func choices<Choice: RawRepresentable<String> & CaseIterable>(_ name: String) throws -> [Choice]? {
    try values(name, "one of " + Choice.allCases.map(\.rawValue).joined(separator: ", ")) { Choice(rawValue: $0) }
  }

  func path(_ name: String) throws -> String? {
    try value(name, "a path") { path in
      guard let directory, line(of: name) != nil, !path.hasPrefix("/") else { return path }
      return FileManager.default.fileExists(atPath: directory + "/" + path) ? directory + "/" + path : path
    }
  }

  private func made<Value>(_ name: String, _ text: String, _ expected: String, _ make: (String) -> Value?) throws
    -> Value
  {
    if let value = make(text) { return value }
    guard line(of: name) != nil else { throw BenchError("invalid value '\(text)' for --\(name): expected \(expected)") }
    throw error(name, "has the invalid value '\(text)': expected \(expected)")
  }

  /// Call after reading. Rejects a setting that was never read. `context` is a phrase such as `for engines`.
  func finish(_ context: String) throws {
    // Skip flags, because another configuration may use them. Calling `finish` on `flags` rejects those that none used.
    guard let entry = entries.first(where: { !used.contains($0.name) && (flags == nil || $0.line != nil) }) else {
      return
    }
    let needs = Self.requirements.first { $0.key.split(separator: " ").contains(entry.name[...]) }
    throw error(entry.name, "is not supported \(context)" + (needs.map { ": it needs \($0.value)" } ?? ""))
  }
}

/// The name that was probably meant, if there is one.
func nearest(_ name: String, _ names: [String]) -> String? {
  nearest(to: name, among: names, edits: max(2, name.count / 3))
}
