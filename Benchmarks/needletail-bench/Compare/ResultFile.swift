// The figures of one result file, as `compare` takes them: every configuration by its name.

/// What was measured: the same on both sides, or there is nothing to compare.
struct Cell: Hashable {
  var load: Load
  /// A configuration by its name.
  var label: String
  let axes: [String]
  var reads: String
  /// Needletail or a target. The others are comparison systems, which reveal changes of the machine.
  let isSubject: Bool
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
  /// What `--against` calls the older program of each configuration.
  private static let before = " before"

  private(set) var entrants: [Cell: Entrant] = [:]
  private(set) var hosts: Set<String> = []
  /// SHA-256 of the servers' programs, by label.
  private(set) var programs: [String: Set<String>] = [:]

  /// A line must match one filter of each key.
  init(path: String, filters: [ResultFilter]) throws {
    let results = try Results(paths: [path])
    for run in results.runs.values {
      hosts.insert(run.host)
      for label in run.programs.keys { programs[label, default: []].insert(run.program(label).text("sha256")) }
    }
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
    let cells = Dictionary(grouping: lines) {
      Cell(
        load: Load($0.fields), label: $0.label, axes: $0.axes, reads: $0.fields.text("reads"),
        isSubject: $0.isOurs || $0.isTarget)
    }
    entrants = cells.mapValues { Entrant(label: $0[0].label, lines: $0) }
  }

  /// Each configuration of one run, before and after: its repetitions are pairs.
  func sides() throws -> (old: ResultFile, new: ResultFile) {
    var (old, new) = (self, self)
    (old.entrants, new.entrants) = ([:], [:])
    for (cell, entrant) in entrants {
      var now = cell
      if cell.label.hasSuffix(Self.before) {
        now.label.removeLast(Self.before.count)
        old.entrants[now] = entrant
      } else {
        new.entrants[now] = entrant
      }
    }
    if old.entrants.isEmpty {
      throw BenchError("the file has no baseline: measure with --against OLD-BINARY, or pass two files")
    }
    return (old, new)
  }
}
