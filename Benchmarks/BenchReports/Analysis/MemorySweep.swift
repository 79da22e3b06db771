// Results against memory. Either the load limits the memory to a share of the data, or configurations differ only in
// their limits.
import BenchDrivers

/// Configurations that differ only in their memory limits.
struct MemoryFamily {
  let name: String
  /// At least two, the least memory first.
  let members: [(label: String, bytes: Double)]

  static func all(_ analysis: Analysis) -> [MemoryFamily] {
    let participants = Dictionary(grouping: analysis.measurements.flatMap(\.participants), by: \.label)
    var (keys, members) = ([[String]](), [[String]: [(label: String, bytes: Double)]]())
    for label in analysis.configurations {
      guard let line = participants[label]?[0].lines[0], !line.hasMemoryShare, let bytes = line.memory else { continue }
      // A list of limits adds each to the label. A user's own labels have nothing in common.
      let stem = label.replacing(" " + Metric.memory.text(bytes), with: "")
      let key = [stem == label ? "" : stem, analysis.results.runs[line.run]?.hashes(line.label) ?? ""] + line.setup
      if members[key] == nil { keys.append(key) }
      members[key, default: []].append((label, bytes))
    }
    return keys.compactMap { key in
      guard let found = members[key]?.sorted(by: { $0.bytes < $1.bytes }), found.count > 1,
        Set(found.map(\.bytes)).count == found.count
      else { return nil }
      return MemoryFamily(name: key[0].isEmpty ? found.map(\.label).joined(separator: "/") : key[0], members: found)
    }
  }
}

extension ResultLine {
  /// What the user has set, except for the memory. `config` is omitted, because an engine's cache follows the limit.
  fileprivate var setup: [String] {
    let unlimited = ResultLine(fields.filter { $0.key != "memory" })
    return [program, conditions.text("under")] + ["flags", "reads", "filesystem"].map(fields.text) + unlimited.axes
  }
}

/// One test at several memory limits.
struct MemorySweep {
  struct Point {
    let participant: ConfigurationResults
    let ranking: Ranking?

    var series: Series? { ranking?.shownSeries(participant.label) }
    var isClientBound: Bool { ranking?.clientBound.contains(participant.label) == true }
  }

  /// Without a share of memory.
  let load: Load
  let figure: Metric
  let goal: LatencyLimit?
  /// Whether the steps are shares of the data rather than bytes.
  let isByShare: Bool
  /// The least memory first.
  let steps: [Double]
  /// Each engine or server has a point for each step, which is nil if it was not measured there.
  let lines: [(name: String, points: [Point?])]

  var stepNames: [String] { steps.map(isByShare ? shareText : Metric.memory.text) }

  func ranking(at step: Int) -> Ranking? { lines.lazy.compactMap { $0.points[step]?.ranking }.first }

  static func all(_ analysis: Analysis) -> [MemorySweep] {
    let families = MemoryFamily.all(analysis)
    var seen: Set<Load> = []
    return analysis.measurements.compactMap { results -> MemorySweep? in
      let load = results.load.without(["memory_share"])
      let isByShare = load != results.load
      let goal = analysis.goals.first { $0.load == results.load }?.limit
      let figure = goal?.figure ?? (load.isSearch ? .capacity : load.target == nil ? .rate : analysis.asked ?? .p50)
      func point(_ load: Load, _ label: String) -> Point? {
        analysis.participant(load, label).map { Point(participant: $0, ranking: analysis.ranking(load, figure)) }
      }
      let steps: [Double]
      var lines: [(name: String, points: [Point?])]
      if isByShare {
        guard seen.insert(load).inserted else { return nil }
        let loads = analysis.measurements.map(\.load).filter { $0 != load && $0.without(["memory_share"]) == load }
        steps = loads.map { $0.number("memory_share") ?? 0 }
        lines = analysis.configurations.map { label in (label, loads.map { point($0, label) }) }
      } else {
        steps = Set(families.flatMap(\.members).map(\.bytes)).sorted()
        lines = families.map { family in
          (
            family.name,
            steps.map { step in family.members.first { $0.bytes == step }.flatMap { point(load, $0.label) } }
          )
        }
      }
      lines.removeAll { $0.points.allSatisfy { $0 == nil } }
      guard steps.count > 1, lines.contains(where: { $0.points.contains { $0?.series != nil } }) else { return nil }
      return MemorySweep(load: load, figure: figure, goal: goal, isByShare: isByShare, steps: steps, lines: lines)
    }
  }
}

extension Analysis {
  /// `get, throughput`
  func title(of sweep: MemorySweep) -> String { "\(names[sweep.load]), \(sweep.figure.menuName)" }

  /// Whether a table by shares of memory has this load's results.
  func isInShareTable(_ load: Load) -> Bool {
    !load["memory_share"].isEmpty && memorySweeps.contains { $0.isByShare && $0.load == load.without(["memory_share"]) }
  }

  /// The sizes explain the results against memory: a store is fast while it fits.
  var sizesBesideMemory: [Ranking] { memorySweeps.isEmpty ? [] : rankings.filter { $0.figure == .size } }

  /// `load, size on disk`, with the size of the data if it is known.
  func title(ofSizes ranking: Ranking) -> String {
    "\(names[ranking.load]), size on disk"
      + (ranking.places.first?.dataBytes.map { " for \(Metric.size.text($0)) of data" } ?? "")
  }

  private var memoryTables: [(title: String, table: ResultTable)] {
    let sweeps = memorySweeps.map { sweep in
      // With shares, a column is one ranking.
      let winners = sweep.steps.indices.map { sweep.isByShare ? sweep.ranking(at: $0)?.winner?.label : nil }
      let rows = sweep.lines.map { name, points -> ResultTable.Row in
        [.text("configuration", name)]
          + zip(sweep.stepNames, zip(points, winners)).map { step, column in
            let (point, winner) = column
            let value = point?.series.map { sweep.figure.text($0.value) }
            let mark = point?.isClientBound == true ? "≥ " : winner == name ? "* " : ""
            let absent = point?.participant.fellBehind == true ? "saturated" : "–"
            return ResultTable.Cell(key: step, shown: value.map { mark + $0 } ?? absent, value: .number(nil))
          }
      }
      let unit = sweep.isByShare ? "with memory for a share of the data" : "by memory limit"
      let legend = winners.contains { $0 != nil } ? " (* significantly fastest)" : ""
      return (title: "\(title(of: sweep)) \(unit)\(legend)", table: ResultTable(rows: rows))
    }
    return sweeps
      + sizesBesideMemory.map { ranking in
        let rows = ranking.places.map { place -> ResultTable.Row in
          [
            .text("configuration", place.label), .number("size", place.series.value, Metric.size.text),
            .number("per byte of data", place.bytesPerByte, twoDecimals),
            .number("without free pages", place.usedBytesPerByte, twoDecimals),
            .text("note", place.participant.sizeCaveats.joined(separator: ", ")),
          ]
        }
        return (title(ofSizes: ranking), ResultTable(rows: rows))
      }
  }

  /// Each table, after an empty line.
  var memoryText: [String] { memoryTables.flatMap { ["", $0.title] + $0.table.aligned.map { "  " + $0 } } }

  /// Each table, before an empty line.
  var memoryMarkdown: [String] {
    memoryTables.flatMap { [ResultTable.markdown($0.title), ""] + $0.table.markdown + [""] }
  }
}

extension Ranking.Entry {
  /// The sum of all keys and values.
  fileprivate var dataBytes: Double? { participant.lines[0].fields.number("data_bytes").flatMap { $0 >= 1 ? $0 : nil } }

  /// For a size on disk.
  var bytesPerByte: Double? { dataBytes.map { series.value / $0 } }

  /// The same without free pages, which later writes reuse and no read touches.
  var usedBytesPerByte: Double? {
    guard let dataBytes, let used = participant.lines[0].fields.number("used_bytes") else { return nil }
    return (0...1e18).contains(used) ? used / dataBytes : nil
  }
}
