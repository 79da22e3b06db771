// Rewrites the command line before it is parsed. The parser keeps only the last value of a repeated option, silently.
import BenchDrivers
import BenchReports

struct RewrittenArguments {
  /// The options that take a comma-separated list, by subcommand.
  private static let lists: [String: Set<String>] = [
    "matrix": settings.union(["only"]), "server": settings.union(["servers", "loads"]),
    "ycsb": settings.union(["workloads", "engines", "servers"]),
    "engine": ["n", "shape", "key-size", "value-size", "cache", "memory", "threads", "processes", "tests", "engines"],
    "mvcc": ["tests"], "watch": ["watchers", "layouts"], "report": ["percentiles"], "compare": ["metrics"],
  ]
  private static let settings = Set(Setup<ServerName>.axisNames).union([
    "tests", "limit", "distribution", "rates", "beside", "client-threads", "cache", "events", "n", "shape", "key-size",
    "value-size",
  ])
  /// The parser collects these itself.
  private static let repeatable = ["with", "filter", "target"]

  /// These name what is measured, so a user who gives two expects results for both.
  private static let subjects = ["prefix", "data-file", "requests", "workload-file", "against", "within"]

  private struct Option {
    let name: String
    let value: String
    /// Its one or two words.
    let words: Range<Int>
  }

  private(set) var words: [String]
  private(set) var warnings: [String] = []

  /// The values of a repeated list are joined. A setting such as `--reps` keeps its last value, as scripts that append their own
  /// flags to defaults expect, but with a warning.
  init(_ given: [String]) throws {
    words = Self.withSwitchValues(given)
    let options = Self.options(in: words)
    let hasSeveralTargets = options.filter { $0.name == "target" }.map(\.value).distinct.count > 1
    var replacements = words.map { [$0] }
    for name in options.map(\.name).distinct where !Self.repeatable.contains(name) {
      let all = options.filter { $0.name == name }
      guard Set(all.map(\.value)).count > 1, let last = all.last else { continue }
      if Self.lists[words[0]]?.contains(name) == true {
        for index in all.flatMap(\.words) { replacements[index] = [] }
        let items = all.flatMap { list($0.value) }
        replacements[last.words.lowerBound] = ["--\(name)=" + items.distinct.joined(separator: ",")]
      } else if Self.subjects.contains(name) {
        throw BenchError("--\(name) can have only one value: run the benchmark once for each")
      } else if hasSeveralTargets, name == "protocol" || Setup<ServerName>.accessNames.contains(name) {
        // One target must not get the credentials that were meant for another.
        throw BenchError(
          "--\(name) applies to every --target, so it can have only one value. For targets with different settings, "
            + "write a matrix file")
      } else {
        // The value of --user may contain a password.
        warnings.append("--\(name) is given \(all.count) times; only the last value counts")
      }
    }
    words = replacements.flatMap { $0 }
  }

  /// Turns a bare `--tls` or `--auth` into `--tls=yes`. The parser would take a matrix's name after it for its value.
  private static func withSwitchValues(_ words: [String]) -> [String] {
    zip(words, words.dropFirst() + [""]).map { word, next in
      ["--tls", "--auth"].contains(word) && list(next).first.flatMap(parseBoolean) == nil ? word + "=yes" : word
    }
  }

  /// Each `--name=value` and `--name value`.
  private static func options(in words: [String]) -> [Option] {
    let end = words.firstIndex(of: "--") ?? words.count
    return (0..<end).filter { words[$0].hasPrefix("--") }.compactMap { index in
      let parts = words[index].dropFirst(2).split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
      let name = String(parts[0])
      if parts.count == 2 { return Option(name: name, value: String(parts[1]), words: index..<index + 1) }
      guard index + 1 < end, !words[index + 1].hasPrefix("--") else { return nil }
      return Option(name: name, value: words[index + 1], words: index..<index + 2)
    }
  }
}
