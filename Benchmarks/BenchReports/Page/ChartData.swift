// The data of the charts. page.js draws them, because their labels depend on the page's width. Times are in
// nanoseconds.
import BenchDrivers

struct ChartData: Encodable {
  struct Line: Encodable {
    let configuration: Int
    let values: [Double]
  }

  /// Latency by percentile under one load.
  struct Percentiles: Encodable {
    let load: Int
    let lines: [Line]
    /// The client's own delay.
    let late: [Double]
  }

  /// One configuration under one open-loop load. It has no latencies if the server was saturated.
  struct Point: Encodable {
    let load: Int
    let kind: Int
    let configuration: Int
    let rate: Double
    let fellBehind: Bool
    /// The value and its range over the repetitions, by metric.
    let latencies: [String: [Double]]
  }

  /// The intervals of one repetition. They have no histograms, so repetitions cannot be merged.
  struct Timeline: Encodable {
    struct Event: Encodable {
      let name: String
      let at: Double
    }

    let load: Int
    /// The load that this operation belongs to, or `load` itself for a whole measurement.
    let whole: Int
    let operation: String
    let configuration: Int
    let repetition: Int
    /// Start in seconds, requests, errors, p50, p99, maximum, bytes written to disk, and resident bytes.
    let intervals: [[Double?]]
    let events: [Event]
    /// Start in seconds, and length.
    let pauses: [[Double]]
  }

  /// Identifies the chart of one search for the highest rate within a latency limit. `limit` is in nanoseconds.
  struct Search: Encodable {
    let load: Int
    let kind: Int
    let figure: String
    let limit: Double
  }

  /// Loads that differ only in the rate of one background load. Each point's `rate` is that rate.
  struct Sweep: Encodable {
    let name: String
    let unit: String
    let points: [Point]
  }

  /// One test at several memory limits.
  struct Memory: Encodable {
    struct Point: Encodable {
      let configuration: Int
      /// The index in `steps`.
      let step: Int
      /// The value and its range over the repetitions. Nil for a saturated server.
      let values: [Double]?
      /// Whether the server was saturated, or the client limited the rate.
      let isOpen: Bool
    }

    struct Line: Encodable {
      let name: String
      let points: [Point]
    }

    let title: String
    let unit: String
    let steps: [String]
    let isRate: Bool
    /// The latency of a goal.
    let limit: Double?
    let lines: [Line]
  }

  let memories: [Memory]
  let timelines: [Timeline]
  let percentiles: [Percentiles]
  let points: [Point]
  let searches: [Search]
  let sweeps: [Sweep]

  init(_ analysis: Analysis, _ looks: SeriesStyles) {
    let indices = Dictionary(uniqueKeysWithValues: analysis.resultsByLoad.enumerated().map { ($1.load, $0) })
    timelines = analysis.resultsByLoad.enumerated().flatMap { load, loadResults in
      loadResults.participants.flatMap {
        Self.timelines(load, whole: indices[loadResults.load.whole] ?? load, loadResults.load, $0, looks)
      }
    }
    percentiles = analysis.resultsByLoad.enumerated().compactMap { Self.percentiles($0, $1, looks) }
    let open = analysis.resultsByLoad.enumerated().filter { $0.element.load.target != nil }
    var kinds: [Load: Int] = [:]
    for (_, loadResults) in open where kinds[loadResults.load.kind] == nil {
      kinds[loadResults.load.kind] = kinds.count
    }
    let points = open.flatMap { i, loadResults in
      loadResults.participants.map {
        Self.point(i, kinds[loadResults.load.kind] ?? 0, $0, analysis, loadResults.load, looks)
      }
    }
    // A curve needs at least two loads.
    let loads = Dictionary(grouping: points, by: \.kind).mapValues { Set($0.map(\.load)).count }
    self.points = points.filter { (loads[$0.kind] ?? 0) > 1 }
    searches = analysis.resultsByLoad.enumerated().compactMap { i, loadResults in
      guard loadResults.load.isSearch, let kind = kinds[loadResults.load], let limit = loadResults.load.latencyLimit
      else {
        return nil
      }
      return Search(load: i, kind: kind, figure: limit.figure.key, limit: limit.nanoseconds)
    }
    sweeps = Self.sweeps(analysis, looks)
    memories = analysis.memorySweeps.map { Self.memory($0, analysis, looks) }
  }

  private static func memory(_ sweep: MemorySweep, _ analysis: Analysis, _ looks: SeriesStyles) -> Memory {
    let lines = sweep.lines.map { line in
      let points = line.points.enumerated().compactMap { step, point -> Memory.Point? in
        guard let point, point.series != nil || point.participant.fellBehind else { return nil }
        return Memory.Point(
          configuration: looks.index(point.participant.label), step: step,
          values: point.series.map { [$0.value, $0.range.lowerBound, $0.range.upperBound].map(rounded) },
          isOpen: point.series == nil || point.isClientBound)
      }
      return Memory.Line(name: line.name, points: points)
    }
    return Memory(
      title: analysis.title(of: sweep), unit: sweep.isByShare ? "memory, as a share of the data" : "memory limit",
      steps: sweep.stepNames, isRate: sweep.figure.isRate, limit: sweep.goal?.nanoseconds, lines: lines)
  }

  private static func sweeps(_ analysis: Analysis, _ looks: SeriesStyles) -> [Sweep] {
    struct Axis: Hashable {
      let load: Load
      let unit: String
      let others: [BackgroundLoad]
    }
    var (axes, points) = ([Axis](), [Axis: [Point]]())
    for (i, loadResults) in analysis.resultsByLoad.enumerated() where loadResults.load["within"].isEmpty {
      let all = loadResults.load.background
      for varied in all {
        let axis = Axis(
          load: loadResults.load.without(["beside_list"]), unit: varied.placedUnit, others: all.filter { $0 != varied })
        if points[axis] == nil { axes.append(axis) }
        points[axis, default: []] += loadResults.participants.map {
          point(i, 0, $0, analysis, loadResults.load, looks, rate: varied.rate)
        }
      }
    }
    return axes.filter { Set(points[$0]?.map(\.rate) ?? []).count > 1 }.map { axis in
      Sweep(
        name: ([analysis.names[axis.load]] + axis.others.map(\.title)).joined(separator: ", "), unit: axis.unit,
        points: points[axis] ?? [])
    }
  }

  private static func timelines(
    _ load: Int, whole: Int, _ asked: Load, _ participant: ConfigurationResults, _ looks: SeriesStyles
  )
    -> [Timeline]
  {
    let keys = ["start_s", "requests", "errors", "p50_ns", "p99_ns", "max_ns", "disk_bytes_written", "rss_bytes"]
    return participant.lines.enumerated().compactMap { i, line -> Timeline? in
      guard let intervals = line.fields["intervals"] as? [[String: Any]], !intervals.isEmpty else { return nil }
      func number(_ fields: [String: Any], _ key: String) -> Double? {
        fields.number(key).flatMap { (0...1e18).contains($0) ? $0 : nil }
      }
      let events = (line.fields["events"] as? [[String: Any]] ?? []).compactMap { event in
        number(event, "at_s").map { Timeline.Event(name: event.text("event").sanitized, at: $0) }
      }
      let pauses = (line.fields["machine_pause_list"] as? [[String: Any]] ?? []).map { pause in
        ["at_s", "length_ns"].map { number(pause, $0) ?? 0 }
      }
      return Timeline(
        load: load, whole: whole,
        operation: asked.operationName.isEmpty ? line.operation.sanitized : asked.operationName,
        configuration: looks.index(participant.label), repetition: i + 1,
        intervals: intervals.map { interval in keys.map { number(interval, $0) } }, events: events, pauses: pauses)
    }
  }

  private static func percentiles(_ load: Int, _ loadResults: LoadResults, _ looks: SeriesStyles) -> Percentiles? {
    let fit = loadResults.participants.filter { !$0.fellBehind }
    let lines = fit.compactMap { participant -> Line? in
      let values = participant.latencies?.curve ?? []
      return values.isEmpty ? nil : Line(configuration: looks.index(participant.label), values: values.map(rounded))
    }
    let late = MergedHistogram(fit.flatMap { $0.lines.map { $0.fields.text("late_hdr") } })?.curve ?? []
    return lines.isEmpty ? nil : Percentiles(load: load, lines: lines, late: late.map(rounded))
  }

  private static func point(
    _ load: Int, _ kind: Int, _ participant: ConfigurationResults, _ analysis: Analysis, _ asked: Load,
    _ looks: SeriesStyles, rate: Double? = nil
  ) -> Point {
    var latencies: [String: [Double]] = [:]
    for figure in analysis.percentiles {
      guard let series = analysis.ranking(asked, figure)?.series(participant.label) else { continue }
      latencies[figure.key] = [series.value, series.range.lowerBound, series.range.upperBound].map(rounded)
    }
    let isSweep = rate != nil
    let rate = rate ?? (asked.isBackground ? nil : participant.series(.rate)?.value) ?? asked.target ?? 0
    return Point(
      load: load, kind: kind, configuration: looks.index(participant.label), rate: rounded(rate),
      fellBehind: participant.fellBehind || isSweep && participant.lines.contains(where: \.missesBackgroundRate),
      latencies: latencies)
  }
}
