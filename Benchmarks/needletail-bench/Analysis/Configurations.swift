// Names the compared configurations. If one label stands for different binaries or settings, each gets its own name.
import Foundation

struct Configurations {
  private struct Identity: Hashable {
    let label: String
    let program: String
    let settings: [String]
  }

  /// The names in the user's order, the baseline first.
  private(set) var order: [String] = []
  private var names: [Identity: String] = [:]
  private var hosts: [String: String] = [:]
  private let runs: [String: Run]

  init(_ results: Results) {
    runs = results.runs
    var found: [Identity: ResultLine] = [:]
    var places: [Identity: (Int, Int, Int)] = [:]
    let runs = Dictionary(uniqueKeysWithValues: results.order.enumerated().map { ($1, $0) })
    for (i, line) in results.lines.enumerated() {
      let identity = identity(line)
      if found[identity] == nil { (found[identity], places[identity]) = (line, (runs[line.run] ?? 0, place(line), i)) }
    }
    let sorted = found.keys.sorted { (places[$0] ?? (0, 0, 0)) < (places[$1] ?? (0, 0, 0)) }
    for identity in sorted {
      let sameLabel = sorted.filter { $0.label == identity.label }.compactMap { found[$0] }
      let plain = identity.label.isEmpty ? "unnamed" : identity.label.sanitized
      let suffix = sameLabel.count < 2 ? "" : found[identity].flatMap { tell($0, apart: sameLabel) } ?? ""
      let name = plain + suffix
      let duplicates = order.count { $0 == name || $0.hasPrefix(name + " #") }
      order.append(duplicates == 0 ? name : "\(name) #\(duplicates + 1)")
      names[identity] = order.last
    }
    nameHosts()
  }

  func name(_ line: ResultLine) -> String { names[identity(line)] ?? line.label }

  /// Empty if all results come from one machine.
  func host(_ line: ResultLine) -> String { runs[line.run].flatMap { hosts[$0.host] } ?? "" }

  private func identity(_ line: ResultLine) -> Identity {
    let run = runs[line.run]
    let known = run?.hashes(line.label) ?? ""
    let commit = line.isNeedletailSystem ? run?.fields.text("commit") ?? "" : ""
    return Identity(label: line.label, program: known.isEmpty ? commit : known, settings: line.settings)
  }

  /// The label's offset in the run's header line. That line has the user's order; measurements are shuffled.
  private func place(_ line: ResultLine) -> Int {
    guard let text = runs[line.run]?.text, let found = text.range(of: JSONLine.quoted(line.label) + ":") else {
      return 0
    }
    return text.utf8.distance(from: text.startIndex, to: found.lowerBound)
  }

  /// A suffix that distinguishes configurations with the same label. It is the first of these that is unique for each:
  /// the version, the commit, the settings, their combination, the date.
  private func tell(_ line: ResultLine, apart sameLabel: [ResultLine]) -> String? {
    func version(_ line: ResultLine) -> String { runs[line.run]?.program(line.label).text("version") ?? "" }
    func commit(_ line: ResultLine) -> String { String((runs[line.run]?.fields.text("commit") ?? "").prefix(7)) }
    func date(_ line: ResultLine) -> String { String((runs[line.run]?.fields.text("date") ?? "").prefix(16)) }
    let common = sameLabel.map { Set($0.settings) }.reduce(Set(line.settings)) { $0.intersection($1) }
    func settings(_ line: ResultLine) -> String {
      line.settings.filter { !common.contains($0) }.joined(separator: "; ")
    }
    func all(_ line: ResultLine) -> String {
      let varying = [version, commit, settings].filter { Set(sameLabel.map($0)).count > 1 }
      return varying.map { $0(line) }.filter { !$0.isEmpty }.joined(separator: ", ")
    }
    for property in [version, commit, settings, all, date] where Set(sameLabel.map(property)).count == sameLabel.count {
      let text = property(line).sanitized
      return text.isEmpty ? "" : " (\(text))"
    }
    return nil
  }

  private mutating func nameHosts() {
    let known = runs.values.filter { !$0.machine.isEmpty }
    let all = Dictionary(known.map { ($0.host, $0) }) { first, _ in first }
    if all.count < 2 { return }
    for (host, run) in all {
      let name = run.machine
      let isAlone = all.values.count { $0.machine == name } == 1
      hosts[host] = isAlone ? name : name + " " + host.prefix(4)
    }
  }
}

extension Run {
  /// `AMD EPYC, 2 cores`
  var machine: String {
    let cores = fields.text("cores")
    let parts = [fields.text("cpu"), cores.isEmpty ? "" : cores + (cores == "1" ? " core" : " cores")]
    return parts.filter { !$0.isEmpty }.joined(separator: ", ").sanitized
  }
}

extension ResultLine {
  /// The settings that the line records. CPU pinning is omitted because it depends on the machine. An engine's options
  /// are in `config`.
  fileprivate var settings: [String] {
    let told = (fields["config"] as? String ?? "").components(separatedBy: "; ")
    let flags = fields["server"] == nil ? [] : [fields.text("flags")]
    let reads = fields["reads"] == nil ? [] : [fields.text("reads") + " reads"]
    let others = (flags + told).filter { !$0.isEmpty && !$0.hasPrefix("servers on ") && !reads.contains($0) }
    return others + reads + axes
  }
}
