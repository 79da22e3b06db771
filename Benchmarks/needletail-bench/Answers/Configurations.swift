// The names of what is compared. One name in several files may stand for several programs: each then has its own.
import Foundation

struct Configurations {
  private struct Identity: Hashable {
    let label: String
    let program: String
    let settings: [String]
  }

  /// As people named them, the first one first.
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
      let namesakes = sorted.filter { $0.label == identity.label }.compactMap { found[$0] }
      let plain = identity.label.isEmpty ? "unnamed" : identity.label.harmless
      let suffix = namesakes.count < 2 ? "" : found[identity].flatMap { tell($0, apart: namesakes) } ?? ""
      let name = plain + suffix
      let twins = order.count { $0 == name || $0.hasPrefix(name + " #") }
      order.append(twins == 0 ? name : "\(name) #\(twins + 1)")
      names[identity] = order.last
    }
    nameHosts()
  }

  func name(_ line: ResultLine) -> String { names[identity(line)] ?? line.label }

  /// Empty where all was measured on one machine.
  func host(_ line: ResultLine) -> String { runs[line.run].flatMap { hosts[$0.host] } ?? "" }

  private func identity(_ line: ResultLine) -> Identity {
    let run = runs[line.run]
    let known = run?.program(line.label).text("sha256") ?? ""
    let commit = line.isOurs ? run?.fields.text("commit") ?? "" : ""
    return Identity(label: line.label, program: known.isEmpty ? commit : known, settings: line.settings)
  }

  /// Servers are measured in a new order each time: the run's first line has the one they were asked for in.
  private func place(_ line: ResultLine) -> Int {
    guard let text = runs[line.run]?.text, let found = text.range(of: JSONLine.quoted(line.label) + ":") else {
      return 0
    }
    return text.utf8.distance(from: text.startIndex, to: found.lowerBound)
  }

  /// The first of version, commit and settings that differs, or all that differ; else the date.
  private func tell(_ line: ResultLine, apart namesakes: [ResultLine]) -> String? {
    func version(_ line: ResultLine) -> String { runs[line.run]?.program(line.label).text("version") ?? "" }
    func commit(_ line: ResultLine) -> String { String((runs[line.run]?.fields.text("commit") ?? "").prefix(7)) }
    func date(_ line: ResultLine) -> String { String((runs[line.run]?.fields.text("date") ?? "").prefix(16)) }
    let common = namesakes.map { Set($0.settings) }.reduce(Set(line.settings)) { $0.intersection($1) }
    func settings(_ line: ResultLine) -> String {
      line.settings.filter { !common.contains($0) }.joined(separator: "; ")
    }
    func all(_ line: ResultLine) -> String {
      let varying = [version, commit, settings].filter { Set(namesakes.map($0)).count > 1 }
      return varying.map { $0(line) }.filter { !$0.isEmpty }.joined(separator: ", ")
    }
    for property in [version, commit, settings, all, date] where Set(namesakes.map(property)).count == namesakes.count {
      let text = property(line).harmless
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
    return parts.filter { !$0.isEmpty }.joined(separator: ", ").harmless
  }
}

extension ResultLine {
  /// How it was set, as far as the line tells. Processors are the machine's, and an engine's `config` has its options.
  fileprivate var settings: [String] {
    let told = (fields["config"] as? String ?? "").components(separatedBy: "; ")
    let flags = fields["server"] == nil ? [] : [fields.text("flags")]
    let reads = fields["reads"] == nil ? [] : [fields.text("reads") + " reads"]
    let others = (flags + told).filter { !$0.isEmpty && !$0.hasPrefix("servers on ") && !reads.contains($0) }
    return others + reads + axes
  }
}
