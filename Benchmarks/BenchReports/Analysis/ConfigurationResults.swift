// One configuration's results under one load, and the pairing of its repetitions with those of other configurations.
import BenchDrivers
import Foundation

/// Identifies a repetition across configurations. They were interleaved, so a disturbance affected all of them.
struct RepetitionID: Hashable, Comparable {
  let run: String
  let rep: Int
  /// Distinguishes lines with the same run and repetition.
  let nth: Int

  static func < (a: RepetitionID, b: RepetitionID) -> Bool { (a.run, a.rep, a.nth) < (b.run, b.rep, b.nth) }
}

struct ConfigurationResults {
  let label: String
  /// In the order of `turns`.
  let lines: [ResultLine]
  let turns: [RepetitionID]
  /// Nil unless every repetition has a histogram.
  let latencies: MergedHistogram?

  init(label: String, lines: [ResultLine]) {
    var byRepetition: [RepetitionID: ResultLine] = [:]
    for line in lines {
      let rep = Int(exactly: line.fields.number("rep") ?? 0) ?? 0
      var nth = 0
      while byRepetition[RepetitionID(run: line.run, rep: rep, nth: nth)] != nil { nth += 1 }
      byRepetition[RepetitionID(run: line.run, rep: rep, nth: nth)] = line
    }
    self.label = label
    turns = byRepetition.keys.sorted()
    self.lines = turns.compactMap { byRepetition[$0] }
    latencies = MergedHistogram(self.lines.map { $0.fields.text("latency_hdr") })
  }

  /// The metric over all repetitions. Nil if a repetition lacks it, because the others would be a biased sample. A
  /// capacity needs only a majority of the repetitions. With `allowsGaps`, one repetition suffices.
  func series(_ figure: Metric, allowsGaps: Bool = false) -> Series? {
    guard let series = measured(figure, allowsGaps: allowsGaps) else { return nil }
    if case .percentile = figure, let slower = figure.slower {
      series.isPaused = PauseExposure.explain(lines.compactMap(\.pauses), series.value, slower: slower)
    }
    if figure == .capacity { series.isPaused = 2 * searches(limitedBy: .machine) >= lines.count }
    return series
  }

  /// Unlike `series`, also a percentile of too few requests. The caller must show their number too.
  func shownValue(_ figure: Metric) -> Double? {
    series(figure)?.value ?? figure.slower.flatMap { latencies?.value(slower: $0, of: Array(lines.indices)) }
  }

  private func searches(limitedBy limiter: CapacitySearch.Limiter) -> Int {
    lines.count { $0.fields.text("limited_by") == limiter.rawValue }
  }

  /// Repetitions in which no rate met the latency limit.
  var failedSearches: Int { lines.count { $0.fields.number("capacity_per_s") == 0 } }

  /// ` in 2 of 10`; empty for all repetitions.
  func share(_ count: Int) -> String { count == lines.count ? "" : " in \(count) of \(lines.count)" }

  private func measured(_ figure: Metric, allowsGaps: Bool) -> Series? {
    if let latencies, let slower = figure.slower {
      return figure == .maximum || latencies.value(slower: slower) != nil ? merged(figure, slower, latencies) : nil
    }
    let known = lines.indices.filter { figure.hasEnoughSamples(lines[$0].fields) }.compactMap { i in
      figure.value(lines[i].fields).map { (turn: turns[i], value: $0) }
    }
    let isEnough = figure == .capacity ? 2 * known.count > lines.count : known.count == lines.count
    guard !known.isEmpty, allowsGaps || isEnough else { return nil }
    return Series(known.map(\.turn), known.map(\.value), isMerged: false) { drawn in
      figure == .maximum ? drawn.map { known[$0].value }.max() ?? .nan : median(drawn.map { known[$0].value })
    }
  }

  private func merged(_ figure: Metric, _ slower: Double, _ latencies: MergedHistogram) -> Series {
    let used = lines.indices.filter { latencies.value(slower: 0, of: [$0]) != nil }
    func each(_ figure: Metric, _ slower: Double) -> [Double] {
      used.map { figure.value(lines[$0].fields) ?? latencies.value(slower: slower, of: [$0]) ?? .nan }
    }
    let maxima = each(.maximum, 0)
    return Series(used.map { turns[$0] }, each(figure, slower), isMerged: true) { drawn in
      // A bucket's middle can exceed the exact maximum.
      let maximum = drawn.reduce(0) { max($0, maxima[$1]) }
      return slower == 0 ? maximum : min(maximum, latencies.value(slower: slower, of: drawn.map { used[$0] }) ?? .nan)
    }
  }

  /// The number of saturated repetitions.
  var behind: Int { lines.count(where: \.isSaturated) }

  var fellBehind: Bool { behind * 6 >= lines.count && behind > 0 }

  var missesBackgroundRate: Bool { lines.count(where: \.missesBackgroundRate) * 6 >= max(1, lines.count) }

  var isFloor: Bool { lines.contains { $0.fields.text("server") == "floor" } }

  var isSampled: Bool { lines.contains(where: \.isSampled) }

  var isClientBound: Bool { lines.contains { $0.fields.flag("client_bound") == true } }

  var isOutOfMemory: Bool { lines.contains { $0.fields.flag("out_of_memory") == true } }

  private func sum(_ field: String) -> Double { lines.reduce(0) { $0 + max(0, $1.fields.number(field) ?? 0) } }

  var errors: Double { sum("errors") }
  var misses: Double { lines.reduce(0) { $0 + $1.unexpectedMisses } }
  var missShare: Double { min(1, misses / max(1, sum("requests"))) }
  var samples: Double { sum("samples") }

  /// The read consistency; empty if it does not apply.
  var reads: String {
    guard let fields = lines.first?.fields, !["put", "update", "insert"].contains(lines[0].operation),
      fields.text("suite") != "watch"
    else {
      return ""
    }
    return fields.text("reads").sanitized
  }

  /// Caveats about the results, such as `client-bound` or `3 errors`.
  var caveats: [String] {
    if isOutOfMemory { return ["out of memory"] }
    return (isClientBound ? ["client-bound"] : []) + (errors > 0 ? [counted(JSONLine.figure(errors), "error")] : [])
      + (misses > 0 ? [grouped(JSONLine.figure(misses)) + " misses"] : []) + loadCaveats + networkCaveats
      + sizeCaveats
  }

  /// Repeated values compress too well. The results do not say which engines compress, so every size is marked.
  var sizeCaveats: [String] {
    lines.contains { $0.repeatsRecords && Metric.size.value($0.fields) != nil } ? ["size too small if compressed"] : []
  }

  /// The longest round trip between the members, in nanoseconds. Nil without a delay.
  var roundTrip: Double? { lines.first?.fields.number("rtt_ns").flatMap { (1...1e18).contains($0) ? $0 : nil } }

  /// A latency in round trips, with two decimals. Nil without a delay.
  func roundTrips(_ latency: Double?) -> Double? {
    guard let latency, let roundTrip else { return nil }
    return (latency / roundTrip * 100).rounded() / 100
  }

  /// `rtt 1ms/60ms`. Empty without a delay.
  var delay: String { lines.first?.networkPhrases[0].sanitized ?? "" }

  var isDepthBound: Bool { lines.contains { $0.fields.flag("depth_bound") == true } }

  var networkCaveats: [String] {
    let late = lines.count { $0.fields.flag("relay_late") == true }
    return (isDepthBound ? ["depth-bound"] : []) + (late > 0 ? ["relay late" + share(late)] : [])
  }

  /// Caveats for a background load that missed its rate, and for searches that the server did not limit.
  var loadCaveats: [String] {
    let missed = lines.count(where: \.missesBackgroundRate)
    return (missed > 0 ? ["a background load missed its rate" + share(missed)] : [])
      + (failedSearches > 0 && 2 * failedSearches < lines.count
        ? ["no rate meets the limit" + share(failedSearches)] : [])
      + [CapacitySearch.Limiter.client, .machine, .writeLimit, .time].compactMap { limiter in
        let count = searches(limitedBy: limiter)
        return count > 0 ? limiter.note + share(count) : nil
      }
  }
}
