// What a result has measured. Results are repetitions of each other if their load and their configuration are equal.
//
// A property may be unknown. It separates results only if two of them state different values for it and are otherwise
// equal. So a field that a file lacks never separates its repetitions from those of a file that has it.
import BenchDrivers

/// Identifies a result within its run.
package struct MeasurementID: Hashable {
  private let load: Load
  private let label: String
  private let repetition: Int

  package init(_ fields: [String: Any], repetition: Int) {
    (load, label, self.repetition) = (Load(upgraded(fields)), fields.text("label"), repetition)
  }
}

struct Identity: Hashable {
  struct Configuration: Hashable {
    let label: String
    let program: String
    var settings: [String]
  }

  var load: Load
  var configuration: Configuration

  /// The identity of each line. `host` names a line's machine.
  static func all(_ results: Results, host: (ResultLine) -> String) -> [Identity] {
    let lines = results.lines
    // An engine's options, such as the size of its cache, follow a load's memory limit. It is still one configuration.
    let unlimitedFirst = lines.filter { !$0.hasMemoryShare } + lines.filter(\.hasMemoryShare)
    let usual = Dictionary(unlimitedFirst.map { ([$0.run, $0.label], $0) }) { first, _ in first }
    var all = lines.map { line in
      let settings = (line.hasMemoryShare ? usual[[line.run, line.label]] ?? line : line).settings
      let run = results.runs[line.run]
      let known = run?.hashes(line.label) ?? ""
      let commit = line.isNeedletailSystem ? run?.fields.text("commit") ?? "" : ""
      return Identity(
        load: Load(line.fields, host: host(line)),
        configuration: Configuration(label: line.label, program: known.isEmpty ? commit : known, settings: settings))
    }
    for group in Dictionary(grouping: lines.indices, by: { all[$0].load }).values {
      let names = differing(group.map { lines[$0].inputs })
      for i in group { all[i].load.inputs = names.sorted().compactMap { lines[i].inputs[$0] }.joined(separator: ", ") }
    }
    var separating: [Configuration: Set<String>] = [:]
    for (identity, group) in Dictionary(grouping: lines.indices, by: { all[$0] }) {
      separating[identity.configuration, default: []].formUnion(differingConditions(group.map { lines[$0] }))
    }
    for (i, line) in lines.enumerated() {
      let names = separating[all[i].configuration] ?? []
      all[i].configuration.settings += names.sorted().compactMap { line.condition($0) }.filter { !$0.isEmpty }
    }
    return all
  }

  /// The names of the conditions for which two of these lines state different values.
  static func differingConditions(_ lines: [ResultLine]) -> Set<String> {
    Set(lines.flatMap(\.conditions.keys) + ResultLine.conditionFields).filter { name in
      Set(lines.compactMap { $0.condition(name) }).count > 1
    }
  }

  static func differing(_ inputs: [[String: String]]) -> Set<String> {
    Set(inputs.flatMap(\.keys)).filter { name in Set(inputs.compactMap { $0[name] }).count > 1 }
  }
}

extension ResultLine {
  fileprivate static let conditionFields = ["filesystem", "target", "memory"]

  /// The contents of the input files.
  var inputs: [String: String] {
    [
      "data": (fields["data_hash"] as? String).map { "records " + $0 }, "workload": fields["mix"] as? String,
      "prefix": (fields["existing_prefix"] as? String).map { "prefix " + $0 },
    ]
    .compactMapValues { $0 }
  }

  var conditions: [String: Any] { fields["conditions"] as? [String: Any] ?? [:] }

  /// A condition in words. Empty if it is not set, and nil if the line does not say.
  fileprivate func condition(_ name: String) -> String? {
    if name == "memory" { return fields.number(name).map { readable($0) + "B of memory" } ?? "" }
    if Self.conditionFields.contains(name) {
      return (fields[name] as? String).flatMap { ["", "unknown"].contains($0) ? nil : $0 }
    }
    return fields["conditions"] == nil ? nil : conditions[name].map { "\(name) \($0)" } ?? ""
  }

  /// The settings that every result states. CPU pinning is omitted because it depends on the machine. An engine's options
  /// are in `config`.
  fileprivate var settings: [String] {
    let told = (fields["config"] as? String ?? "").components(separatedBy: "; ")
    let flags = fields["server"] == nil ? [] : [fields.text("flags")]
    let reads = fields["reads"] == nil ? [] : [fields.text("reads") + " reads"]
    let others = (flags + told).filter { !$0.isEmpty && !$0.hasPrefix("servers on ") && !reads.contains($0) }
    return others + reads + axes
  }
}
