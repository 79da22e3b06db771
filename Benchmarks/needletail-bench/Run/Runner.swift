// The loop over repetitions, which all suites share. Within a repetition, the configurations take turns load by load, so
// that a disturbance affects all of them.
import BenchDrivers
import BenchReports

/// One load, with a trial for each configuration that supports it.
struct Step {
  let title: String
  let repetitions: Int
  let trials: [Trial]
  /// Runs after the trials, in each repetition.
  var finish: () throws -> Void = {}
}

final class Runner {
  static let attemptsMax = 3

  let pace: RunEstimate
  var repeatsDisturbed = false
  /// The results that an interrupted run has, and how many of each.
  var done: [MeasurementID: Int] = [:]
  private let write: (_ result: JSONLine, _ progress: String) throws -> Void
  private let note: (String) -> Void
  /// The latest result. It is written as soon as the loop knows whether another measurement follows.
  private var pending: (result: JSONLine, progress: String)?

  init(pace: RunEstimate, note: @escaping (String) -> Void, write: @escaping (JSONLine, String) throws -> Void) {
    (self.pace, self.note, self.write) = (pace, note, write)
  }

  /// Whether the interrupted run has all results of these steps.
  func hasAll(_ steps: [Step]) -> Bool {
    (1...Self.repetitions(steps)).allSatisfy { due(steps, $0).allSatisfy(\.trials.isEmpty) }
  }

  /// Stops after a complete repetition if the next one would exceed the time budget. If it `endsRun`, the last result
  /// says so.
  func run(_ steps: [Step], endsRun: Bool) throws {
    defer { try? flush() }
    let schedule = (1...Self.repetitions(steps)).map { due(steps, $0) }
    func seconds(_ steps: [Step]) -> Double { steps.flatMap(\.trials).reduce(0) { $0 + $1.seconds } }
    pace.expect(seconds(schedule.flatMap { $0 }) - steps.reduce(0) { $0 + seconds([$1]) * Double($1.repetitions) })
    let width = steps.map(\.title.count).max() ?? 0
    for (repetition, due) in zip(1..., schedule) {
      guard repetition == 1 || pace.fitsBudget(for: seconds(due)) else {
        try flush(endsRun: endsRun)
        return note("time budget exhausted after \(repetition - 1) of \(schedule.count) repetitions")
      }
      for step in due {
        let heading = "  \(repetition)/\(step.repetitions) " + padded(step.title, -width - 2)
        for trial in step.trials { try measure(trial, repetition, heading) }
        try step.finish()
      }
    }
    try flush(endsRun: endsRun)
  }

  private static func repetitions(_ steps: [Step]) -> Int { steps.map(\.repetitions).max() ?? 1 }

  /// The trials that a repetition still needs. They are shuffled, so that none always follows the same other one.
  private func due(_ steps: [Step], _ repetition: Int) -> [Step] {
    var (rng, matched) = (Rng(seed: UInt64(repetition)), [MeasurementID: Int]())
    return steps.filter { repetition <= $0.repetitions }.map { step in
      let trials = step.trials.shuffled(using: &rng).filter { trial in
        if done.isEmpty { return true }
        let id = MeasurementID(trial.fields.parsed, repetition: repetition)
        matched[id, default: 0] += 1
        return matched[id, default: 0] > done[id, default: 0]
      }
      return Step(title: step.title, repetitions: step.repetitions, trials: trials, finish: step.finish)
    }
  }

  /// Keeps the least disturbed attempt, regardless of its result.
  private func measure(_ trial: Trial, _ repetition: Int, _ heading: String) throws {
    guard trial.isPossible() else { return pace.expect(-trial.seconds) }
    try flush()
    let start = pace.elapsed
    var (best, tries) = (try trial.attempt(repetition), 1)
    while let disturbance = best.disturbance, repeatsDisturbed, trial.isRepeatable, tries < Self.attemptsMax,
      pace.fitsBudget(besides: trial.seconds), trial.isPossible()
    {
      let again = try trial.attempt(repetition)
      if again.fields != nil, again.disturbance ?? 0 < disturbance { best = again }
      tries += 1
    }
    pace.finish(trial.seconds, took: (pace.elapsed - start) / Double(tries))
    guard let measured = best.fields else { return }
    pending = (
      trial.fields.result(measured, repetition: repetition, tries: tries),
      padded(pace.text, 10) + heading + padded(trial.label.sanitized + " ", -16) + best.text
        + (tries > 1 ? "   (least disturbed of \(tries))" : "")
    )
  }

  private func flush(endsRun: Bool = false) throws {
    guard var latest = pending.take() else { return }
    if endsRun { latest.result.add("finished", true) }
    try write(latest.result, latest.progress)
  }
}

extension JSONLine {
  /// Completes a trial's fields to a result.
  func result(_ measured: JSONLine, repetition: Int, tries: Int = 1) -> JSONLine {
    var line = self
    line.add("rep", repetition)
    line.add("tries", tries)
    line.append(measured)
    return line
  }
}
