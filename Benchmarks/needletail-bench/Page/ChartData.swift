// Numbers for the charts that the page draws itself, because their labels depend on its width. Times in nanoseconds.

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

  /// One configuration under one load of an open loop; no latencies where it fell behind.
  struct Point: Encodable {
    let load: Int
    let kind: Int
    let configuration: Int
    let rate: Double
    let fellBehind: Bool
    /// Value and range over repetitions, by figure.
    let latencies: [String: [Double]]
  }

  /// The intervals of one repetition. They have no histograms, so repetitions cannot be merged.
  struct Timeline: Encodable {
    struct Event: Encodable {
      let name: String
      let at: Double
    }

    let load: Int
    let configuration: Int
    let repetition: Int
    /// Start in seconds, requests, errors, p50, p99 and maximum.
    let intervals: [[Double?]]
    let events: [Event]
  }

  let timelines: [Timeline]
  let percentiles: [Percentiles]
  let points: [Point]

  init(_ answers: Answers, _ looks: Looks) {
    timelines = answers.contests.enumerated().flatMap { load, contest in
      contest.entrants.flatMap { Self.timelines(load, $0, looks) }
    }
    percentiles = answers.contests.enumerated().compactMap { Self.percentiles($0, $1, looks) }
    let open = answers.contests.enumerated().filter { $0.element.load.target != nil }
    var kinds: [Load: Int] = [:]
    for (_, contest) in open where kinds[contest.load.kind] == nil { kinds[contest.load.kind] = kinds.count }
    let points = open.flatMap { i, contest in
      contest.entrants.map { Self.point(i, kinds[contest.load.kind] ?? 0, $0, answers, contest.load, looks) }
    }
    // One load makes no curve.
    let loads = Dictionary(grouping: points, by: \.kind).mapValues { Set($0.map(\.load)).count }
    self.points = points.filter { (loads[$0.kind] ?? 0) > 1 }
  }

  private static func timelines(_ load: Int, _ entrant: Entrant, _ looks: Looks) -> [Timeline] {
    let keys = ["start_s", "requests", "errors", "p50_ns", "p99_ns", "max_ns"]
    return entrant.lines.enumerated().compactMap { i, line -> Timeline? in
      guard let intervals = line.fields["intervals"] as? [[String: Any]], !intervals.isEmpty else { return nil }
      func number(_ fields: [String: Any], _ key: String) -> Double? {
        fields.number(key).flatMap { (0...1e18).contains($0) ? $0 : nil }
      }
      let events = (line.fields["events"] as? [[String: Any]] ?? []).compactMap { event in
        number(event, "at_s").map { Timeline.Event(name: event.text("event").harmless, at: $0) }
      }
      return Timeline(
        load: load, configuration: looks.index(entrant.label), repetition: i + 1,
        intervals: intervals.map { interval in keys.map { number(interval, $0) } }, events: events)
    }
  }

  private static func percentiles(_ load: Int, _ contest: Contest, _ looks: Looks) -> Percentiles? {
    let fit = contest.entrants.filter { !$0.fellBehind }
    let lines = fit.compactMap { entrant -> Line? in
      let values = entrant.latencies?.curve ?? []
      return values.isEmpty ? nil : Line(configuration: looks.index(entrant.label), values: values.map(rounded))
    }
    let late = MergedHistogram(fit.flatMap { $0.lines.map { $0.fields.text("late_hdr") } })?.curve ?? []
    return lines.isEmpty ? nil : Percentiles(load: load, lines: lines, late: late.map(rounded))
  }

  private static func point(
    _ load: Int, _ kind: Int, _ entrant: Entrant, _ answers: Answers, _ asked: Load, _ looks: Looks
  ) -> Point {
    var latencies: [String: [Double]] = [:]
    for figure in answers.percentiles {
      guard let series = answers.standing(asked, figure)?.series(entrant.label) else { continue }
      latencies[figure.key] = [series.value, series.range.lowerBound, series.range.upperBound].map(rounded)
    }
    let rate = entrant.series(.rate)?.value ?? asked.target ?? 0
    return Point(
      load: load, kind: kind, configuration: looks.index(entrant.label), rate: rounded(rate),
      fellBehind: entrant.fellBehind,
      latencies: latencies)
  }
}
