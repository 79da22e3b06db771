// The page's section on the environment and the method, with definitions of its terms.
import BenchDrivers

struct EnvironmentMarkup {
  let analysis: Analysis

  var text: String {
    let runs = analysis.results.order.compactMap { analysis.results.runs[$0] }
    func all(_ property: (Run) -> String) -> String {
      var seen: Set<String> = []
      let some = runs.map(property).filter { !$0.isEmpty && seen.insert($0).inserted }
      return some.prefix(20).joined(separator: "; ") + (some.count > 20 ? "; and \(some.count - 20) more" : "")
    }
    let configured = Set(
      analysis.resultsByLoad.flatMap(\.participants).map { $0.label + ": " + Self.settings($0.lines[0]) }
    ).filter { !$0.hasSuffix(": ") }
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
      ("Binaries", all { Self.programs($0) }),
      ("Configurations", configured.count > 20 ? "" : configured.sorted().joined(separator: " | ")),
      ("Date", all { $0.fields.text("date").replacing("T", with: " ").replacing("Z", with: " UTC") }),
      ("Command", all { run in run.fields["args"] == nil ? "" : "needletail-bench " + run.fields.text("args") }),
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
          ? "the percentiles and the maximum cover every sixteenth block of reads; the rate covers the other blocks"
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
    return facts.filter { !$0.1.isEmpty }.map { "<dt>\($0.0)</dt><dd>\($0.1.sanitized.markup)</dd>" }.joined()
  }

  /// An engine's `config` includes its options.
  private static func settings(_ line: ResultLine) -> String {
    let flags = line.fields["server"] == nil ? "" : line.fields.text("flags")
    let config = flags.isEmpty ? line.fields.text("config") : flags + ", otherwise " + line.fields.text("config")
    return [config, line.fields.text("filesystem")].filter { !$0.isEmpty }.joined(separator: "; ")
  }

  private static func programs(_ run: Run) -> String {
    run.programs.keys.sorted().map { label in
      "\(label): \(run.program(label).text("version")), SHA-256 \(run.program(label).text("sha256").prefix(12))"
    }.joined(separator: " | ")
  }
}
