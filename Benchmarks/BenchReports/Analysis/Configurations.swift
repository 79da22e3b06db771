// Names the compared configurations. If one label stands for different binaries or settings, each gets its own name.
import BenchDrivers
import Foundation

package struct Configurations {
  private typealias Named = (configuration: Identity.Configuration, line: ResultLine)

  /// The names in the user's order, the baseline first.
  package private(set) var order: [String] = []
  /// The load and the name of each line.
  private(set) var lines: [(load: Load, name: String)] = []
  private var hosts: [String: String] = [:]
  private let runs: [String: Run]

  init(_ results: Results) {
    runs = results.runs
    nameHosts()
    // The host is empty if all results come from one machine.
    let identities = Identity.all(results) { runs[$0.run].flatMap { hosts[$0.host] } ?? "" }
    let positions = Dictionary(uniqueKeysWithValues: results.order.enumerated().map { ($1, $0) })
    var seen: Set<Identity.Configuration> = []
    let all: [Named] = zip(identities, results.lines).map { ($0.configuration, $1) }
    let position = { [self] (one: Named) -> (Int, Int) in (positions[one.line.run] ?? 0, place(one.line)) }
    let sorted = all.filter { seen.insert($0.configuration).inserted }.sorted { position($0) < position($1) }
    var names: [Identity.Configuration: String] = [:]
    for one in sorted {
      let label = one.configuration.label
      let sameLabel = sorted.filter { $0.configuration.label == label }
      // A label that the user chose has the first claim to a name.
      let shown = sorted.contains { $0.line.label == one.line.name } ? label : one.line.name
      let name =
        (label.isEmpty ? "unnamed" : shown.sanitized) + (sameLabel.count < 2 ? "" : tell(one, apart: sameLabel) ?? "")
      let duplicates = order.count { $0 == name || $0.hasPrefix(name + " #") }
      order.append(duplicates == 0 ? name : "\(name) #\(duplicates + 1)")
      names[one.configuration] = order.last
    }
    lines = identities.map { ($0.load, names[$0.configuration] ?? "") }
  }

  /// The label's position in the run's header. The header has the user's order; measurements are shuffled.
  /// Of the labels that it omits, targets come last and the others first.
  private func place(_ line: ResultLine) -> Int {
    (runs[line.run]?.fields["labels"] as? [String])?.firstIndex(of: line.label) ?? (line.isTarget ? .max : -1)
  }

  /// A suffix that distinguishes configurations with the same label. It is the first of these that is unique for each:
  /// the version, the commit, the settings, their combination, the date.
  private func tell(_ one: Named, apart sameLabel: [Named]) -> String? {
    func version(_ one: Named) -> String { runs[one.line.run]?.program(one.line.label).text("version") ?? "" }
    func commit(_ one: Named) -> String { String((runs[one.line.run]?.fields.text("commit") ?? "").prefix(7)) }
    func date(_ one: Named) -> String { String((runs[one.line.run]?.fields.text("date") ?? "").prefix(16)) }
    let common = sameLabel.map { Set($0.configuration.settings) }.reduce(Set(one.configuration.settings)) {
      $0.intersection($1)
    }
    func settings(_ one: Named) -> String {
      one.configuration.settings.filter { !common.contains($0) }.joined(separator: "; ")
    }
    func all(_ one: Named) -> String {
      let varying = [version, commit, settings].filter { Set(sameLabel.map($0)).count > 1 }
      return varying.map { $0(one) }.filter { !$0.isEmpty }.joined(separator: ", ")
    }
    for property in [version, commit, settings, all, date] where Set(sameLabel.map(property)).count == sameLabel.count {
      let text = property(one).sanitized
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
