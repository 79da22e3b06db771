// One result file as `compare` reads it: the results grouped by load and configuration.
import BenchDrivers

/// Identifies a measurement. Results are compared only if their cells are equal.
struct Cell: Hashable {
  var load: Load
  /// The configuration's name.
  var label: String
  let axes: [String]
  var reads: String
  /// Needletail, its replicas or a target. The others are comparison systems, which reveal changes of the machine.
  let isSubject: Bool
  /// The prefix of a target's own keys. Nil for other records, or if it is unknown.
  var prefix: String?
}

/// One `--filter KEY=VALUE`.
struct ResultFilter {
  let key: String
  let value: String

  func matches(_ fields: [String: Any]) -> Bool {
    let flag = parseBoolean(value)
    let amount = Double(value) ?? parseBytes(value).map { Double($0) }
    return fields.text(key) == value || flag != nil && flag == fields.flag(key)
      || amount != nil && amount == fields.number(key)
  }
}

struct ResultFile {
  /// The suffix that `--against` adds to the label of the older binary.
  static let before = " before"

  var participants: [Cell: ConfigurationResults] = [:]
  let isUnfinished: Bool
  private(set) var hosts: Set<String> = []
  /// The SHA-256 of the server binaries, by label.
  private(set) var programs: [String: Set<String>] = [:]

  /// A line must match one filter of each key.
  init(path: String, filters: [ResultFilter], operation: String?, keepsLabels: Bool = false) throws {
    var results = try Results(paths: [path], operation: operation)
    if keepsLabels { results.keepLabels() }
    let byKey = Dictionary(grouping: filters, by: \.key).values
    let lines = results.lines.filter { line in
      // A filter on the label selects both sides of `--against`.
      let labels = [
        line.label, line.label.hasSuffix(Self.before) ? String(line.label.dropLast(Self.before.count)) : line.label,
      ]
      return byKey.allSatisfy { some in
        some.contains { $0.key == "label" ? labels.contains($0.value) : $0.matches(line.fields) }
      }
    }
    if lines.isEmpty {
      let text = filters.map { "--filter \($0.key)=\($0.value)" }.joined(separator: " ")
      throw BenchError("no result of \(path) matches \(text); use a field and a value of its lines")
    }
    self.init(lines, of: results)
  }

  init(_ lines: [ResultLine], of results: Results) {
    isUnfinished = results.isUnfinished
    for run in results.runs.values {
      hosts.insert(run.host)
      for label in run.programs.keys { programs[label, default: []].insert(run.hashes(label)) }
    }
    // Drop the steps of capacity searches. Each step's rate depends on earlier results, so they are not a random
    // sample.
    let limits = Dictionary(grouping: results.lines, by: \.run).mapValues { Set($0.compactMap(\.existingLimit)) }
    let cells = Dictionary(grouping: lines.filter { !Load($0.fields).isSearchStep }) { line in
      var load = Load(line.fields)
      if let limit = line.existingLimit { load = load.ofLiveKeys(limit: limits[line.run]?.count == 1 ? "" : limit) }
      return Cell(
        load: load, label: line.name, axes: line.axes, reads: line.fields.text("reads"),
        isSubject: line.isNeedletailSystem || line.hasReplicas || line.isTarget,
        prefix: line.fields["existing_prefix"] as? String)
    }
    participants = cells.mapValues { ConfigurationResults(label: $0[0].name, lines: $0) }
  }

  /// Splits an `--against` run into its old and new binaries. Their repetitions are paired.
  func sides() throws -> (old: ResultFile, new: ResultFile) {
    var (old, new) = (self, self)
    (old.participants, new.participants) = ([:], [:])
    for (cell, participant) in participants {
      var now = cell
      if cell.label.hasSuffix(Self.before) {
        now.label.removeLast(Self.before.count)
        old.participants[now] = participant
      } else {
        new.participants[now] = participant
      }
    }
    // Comparison systems have no older version.
    let labels = Set(old.participants.keys.map(\.label))
    new.participants = new.participants.filter { labels.contains($0.key.label) }
    if old.participants.isEmpty {
      throw BenchError("the file has no baseline: measure with --against OLD-BINARY, or pass two files")
    }
    return (old, new)
  }
}

extension ResultLine {
  /// The most keys that were to be read from a target. Nil for other records.
  fileprivate var existingLimit: String? { fields.text("data") == "existing" ? fields.text("existing_limit") : nil }
}
