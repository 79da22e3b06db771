// The page's section on the environment and the method, with definitions of its terms.
import BenchDrivers

struct EnvironmentMarkup {
  let analysis: Analysis

  var text: String {
    let runs = analysis.results.order.compactMap { analysis.results.runs[$0] }
    func all(_ property: (Run) -> String) -> String {
      let some = runs.map(property).distinct
      return some.prefix(20).joined(separator: "; ") + (some.count > 20 ? "; and \(some.count - 20) more" : "")
    }
    let facts = [
      ("Machine", all(\.machine)),
      (
        "Memory",
        all { run in
          run.fields.number("memory_bytes").map { JSONLine.figure(($0 / 1_073_741_824).rounded()) + " GiB" } ?? ""
        }
      ),
      (
        "Kernel, file system",
        all { run in
          [run.fields.text("kernel"), run.fields.text("filesystem")].filter { !$0.isEmpty }.joined(separator: ", ")
        }
      ),
      (
        "Benchmark",
        all { run in
          ["commit", "build", "compiler"].map { run.fields.text($0) }.filter { !$0.isEmpty }.joined(separator: ", ")
        }
      ),
      ("Date", all { $0.fields.text("date").replacing("T", with: " ").replacing("Z", with: " UTC") }),
      ("Command", all { run in run.fields["args"] == nil ? "" : "needletail-bench " + run.fields.text("args") }),
      (
        "Network",
        analysis.hasRoundTrips
          ? "a relay delays the bytes between members, but not those of clients; it simulates neither loss nor congestion control"
          : ""
      ),
      ("Pauses of the machine", analysis.pauseShares),
      (
        "Disk bytes",
        analysis.rankings.contains { $0.figure == .diskBytes }
          ? "the device's counter, which includes the writes of all processes" : ""
      ),
      ("Percentiles", "from the merged histograms of all repetitions; shown only if ten requests took longer"),
      (
        "Sampled latencies",
        analysis.results.lines.contains(where: \.isSampled)
          ? "the percentiles and the maximum cover about a sixteenth of the operations"
          : ""
      ),
      ("Median of reps", "the median of the per-repetition results; throughput and CPU time are such medians"),
      (
        "Range",
        "95 % bootstrap interval of 2,000 resamples; with fewer than 5 repetitions, the measured range"
      ),
      ("Sure", "statistically significant: a difference above 5 %, with p < 0.05 after Holm's correction"),
      ("Baseline", "the first configuration that has a result; ratios, ranges and verdicts refer to it"),
    ]
    return (configurations + facts).filter { !$0.1.isEmpty }.map {
      "<dt>\($0.0.markup)</dt><dd>\($0.1.sanitized.markup)</dd>"
    }.joined()
  }

  /// What all configurations share, and then a row for each with the rest.
  private var configurations: [(String, String)] {
    let results = Dictionary(grouping: analysis.resultsByLoad.flatMap(\.participants), by: \.label)
    let all = analysis.configurations.map { label in
      let own = results[label, default: []]
      return (label, (own.flatMap { facts($0.lines[0]) } + [relay(own.flatMap(\.lines))]).distinct)
    }
    let shared = all.count < 2 ? [] : all[0].1.filter { fact in all.allSatisfy { $0.1.contains(fact) } }
    return [("All configurations", shared.joined(separator: "; "))]
      + all.map { ($0, $1.filter { !shared.contains($0) }.joined(separator: "; ")) }
  }

  /// `measured round trip 1.02 ms/60.1 ms`. Empty without a delay.
  private func relay(_ lines: [ResultLine]) -> String {
    let times = ["relay_site_rtt_ns", "relay_rtt_ns"].map { name in median(lines.compactMap { $0.fields.number(name) })
    }
    let texts = times.filter(\.isFinite).map(Metric.p50.text)
    return texts.isEmpty ? "" : "measured round trip " + texts.joined(separator: "/")
  }

  private func facts(_ line: ResultLine) -> [String] {
    let program = analysis.results.runs[line.run]?.program(line.label) ?? [:]
    let hash = program["sha256"] == nil ? "" : "SHA-256 " + program.text("sha256").prefix(12)
    return [line.programName == line.name ? "" : line.programName, program.text("version"), hash]
      + line.fields.text("config").components(separatedBy: "; ") + line.settingPhrases.compactMap { $0 }
      + [line.fields.text("filesystem")]
  }
}
