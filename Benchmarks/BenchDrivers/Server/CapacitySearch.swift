// Searches for the highest rate that keeps a percentile within a limit. It chooses rates; `ServerSuite` measures them.
import Foundation

package struct LatencyLimit: CustomStringConvertible {
  package let figure: Metric
  package let nanoseconds: Double

  package init(_ figure: Metric, seconds: Double) { (self.figure, nanoseconds) = (figure, (seconds * 1e9).rounded()) }

  /// `p99=1ms`
  package init?(_ text: String) {
    let parts = text.components(separatedBy: "=")
    guard parts.count == 2, let figure = Metric(name: parts[0]), figure.isLatency, let seconds = Self.seconds(parts[1])
    else { return nil }
    self.init(figure, seconds: seconds)
  }

  /// The unit is required: a bare `5` would be seconds, and was probably meant as milliseconds.
  package static func seconds(_ text: String) -> Double? {
    Double(text) != nil ? nil : parseSeconds(text).flatMap { (1e-6...10).contains($0) ? $0 : nil }
  }

  package var description: String {
    "p\(figure.share)=\(duration(UInt64(nanoseconds)).replacing(" ", with: "").replacing("µ", with: "u"))"
  }

  /// `p99 within 1 ms`
  package var title: String { "p\(figure.share) within \(duration(UInt64(nanoseconds)))" }

  /// The fraction of requests that may be slower.
  package var slower: Double { figure.slower ?? 0 }

  package func percentile(of latencies: Latencies) -> Double { Double(latencies.valueAtPercentile(100 - 100 * slower)) }
}

package struct CapacitySearch {
  /// The reason why the next higher rate missed the limit.
  package enum Limiter: String {
    case server, client, machine
    case writeLimit = "write limit"
    case time = "time limit"

    package var note: String { self == .machine ? "limited by pauses of the machine" : "limited by the " + rawValue }
  }

  package enum Outcome {
    case met
    /// The percentile exceeded the limit. A single stall can cause that, so the rate is measured again.
    case exceeded(Limiter)
    case saturated(Limiter)
    /// Pauses of the machine could explain the latency.
    case paused
  }

  /// Rates come from Renard's R40 series, 6% apart, so that all configurations and repetitions use the same rates.
  private static let decade: [Double] = [
    100, 106, 112, 118, 125, 132, 140, 150, 160, 170, 180, 190, 200, 212, 224, 236, 250, 265, 280, 300,
    315, 335, 355, 375, 400, 425, 450, 475, 500, 530, 560, 600, 630, 670, 710, 750, 800, 850, 900, 950,
  ]
  /// 10 million requests/s.
  private static let highestStep = 7 * decade.count
  private static let pausedAttemptsMax = 3
  /// Measurements of a typical search, for the estimate of a run's duration.
  static let typicalMeasurementCount = 12.0

  private static func rate(_ step: Int) -> Double {
    decade[step % decade.count] * pow(10, Double(step / decade.count)) / 100
  }

  private static func step(near rate: Double) -> Int {
    min(highestStep, Int((log10(max(1, rate)) * Double(decade.count)).rounded()))
  }

  private let lowestStep: Int
  private var step: Int?
  private var attempts = (met: 0, exceeded: 0, paused: 0)
  private var highestMet: Int?
  private var lowestMissed: Int?
  package private(set) var limiter = Limiter.server

  /// `ceiling` is the throughput of a closed loop.
  package init(ceiling: Double) {
    lowestStep = Self.step(near: min(ceiling / 4, max(10, ceiling / 200)))
    step = Self.step(near: ceiling * 0.6)
  }

  /// The rate to measure next. Nil when the search is over.
  package var rate: Double? { step.map(Self.rate) }

  /// 0 if no rate has met the limit.
  package var capacity: Double { highestMet.map(Self.rate) ?? 0 }

  package mutating func stop(_ limiter: Limiter) { (step, self.limiter) = (nil, limiter) }

  /// Records one attempt at the current rate. If the first attempt exceeds the limit, the majority of up to three
  /// attempts decides.
  package mutating func record(_ outcome: Outcome) {
    switch outcome {
    case .met:
      attempts.met += 1
      if attempts.met > attempts.exceeded { decide(missedBy: nil) }
    case .exceeded(let limiter):
      attempts.exceeded += 1
      if attempts.exceeded == 2 { decide(missedBy: limiter) }
    case .saturated(let limiter): decide(missedBy: limiter)
    case .paused:
      attempts.paused += 1
      if attempts.paused == Self.pausedAttemptsMax { decide(missedBy: attempts.exceeded > 0 ? .server : .machine) }
    }
  }

  private mutating func decide(missedBy limiter: Limiter?) {
    if let limiter { (lowestMissed, self.limiter) = (step, limiter) } else { highestMet = step }
    attempts = (0, 0, 0)
    step =
      switch (highestMet, lowestMissed) {
      case (let low?, let high?): high - low > 1 ? (low + high) / 2 : nil
      case (let low?, nil): low < Self.highestStep ? min(Self.highestStep, low + 8) : nil
      case (nil, let high?): high > lowestStep ? max(lowestStep, high - 16) : nil
      case (nil, nil): nil
      }
  }
}
