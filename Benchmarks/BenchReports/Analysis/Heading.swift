// The heading of every output: the runs, and the conditions that the names of loads and configurations leave out.
import BenchDrivers

extension Analysis {
  var heading: String { [title, conditions].filter { !$0.isEmpty }.joined(separator: ": ") }

  /// `read-path, 12 repetitions, 6e32267, AMD EPYC, 2 cores`
  var title: String {
    let runs = results.order.compactMap { results.runs[$0] }
    let titles = runs.map { ($0.fields["matrix"] as? String) ?? $0.fields.text("suite") }
    let commits = runs.map { $0.fields.text("commit") }.filter { $0 != "unknown" }
      .map { $0.prefix(7) + ($0.hasSuffix(" with changes") ? " with changes" : "") as String }
    let counts = measurements.flatMap { $0.participants.map(\.lines.count) }
    let (least, most) = (counts.min() ?? 0, counts.max() ?? 0)
    let repetitions = (least == most ? "" : "\(least) to ") + counted("\(most)", "repetition")
    return (titles + [repetitions] + commits + runs.map(\.machine)).distinct.joined(separator: ", ").sanitized
  }

  var conditions: String { sharedConditions(of: measurements.flatMap(\.participants)) }
}

/// `1,000 records, generated data, shape pods, 24-byte keys, 256-byte values, 1 thread, cold cache`
///
/// `LoadNames` omits what the loads of one suite and loop share, so each such family adds what only it shares.
func sharedConditions(of results: [ConfigurationResults]) -> String {
  func shared(_ lines: [ResultLine]) -> [String] {
    let all = lines.map(\.phrases)
    return (all.first ?? []).indices.map { i in Set(all.compactMap { $0[i] }) }.filter { $0.count == 1 }.joined()
      .distinct
  }
  let families = Dictionary(grouping: results.compactMap(\.lines.first)) { Load($0.fields).family }
    .sorted { $0.key < $1.key }.map { (load: Load($1[0].fields), phrases: shared($1)) }
  let common = families.first?.phrases.filter { phrase in families.allSatisfy { $0.phrases.contains(phrase) } } ?? []
  let others = families.map { load, phrases in
    let name = load["suite"] == "server" ? load["loop"] + " loop" : load["suite"]
    let own = phrases.filter { !common.contains($0) }
    return own.isEmpty ? "" : name + " with " + own.joined(separator: ", ")
  }
  let files = results.compactMap(\.lines.first?.sourcePhrase).sorted() + requestPhrases(results)
  return ([common.joined(separator: ", ")] + others + files).distinct.joined(separator: "; ").sanitized
}

/// `gets of the 100 keys in the file log, 50 % absent`, for each file of requests.
private func requestPhrases(_ results: [ConfigurationResults]) -> [String] {
  let replays = results.flatMap(\.lines).filter { $0.replaysRequests && $0.fields["operation"] == nil }
  let files = Dictionary(grouping: replays) { $0.fields.text("requests_hash") }
  return files.values.map { lines in
    let fields = lines[0].fields
    // With several files, the names of the loads have only the hash.
    let hash = files.count > 1 ? " (\(Load(fields).phrase("requests_hash")))" : ""
    let source = fields["requests_file"] == nil ? "from standard input" : "in the file " + fields.text("requests_file")
    return "gets of the \(counted(fields.text("request_keys"), "key")) \(source)"
      + hash + (absentShare(lines).map { ", \($0.text) absent" } ?? "")
  }.sorted()
}

/// The share of the requested keys that have no record, such as `50 %`. A sample of the records lacks more of them, so it
/// can be a range. Nil if no requests were replayed.
func absentShare(_ lines: [ResultLine]) -> (most: Double, text: String)? {
  let replays = lines.filter { $0.replaysRequests && $0.fields["operation"] == nil }
  let shares = Dictionary(grouping: replays) { $0.fields.text("n") }.values.map { lines in
    func sum(_ field: String) -> Double { lines.reduce(0) { $0 + ($1.fields.number(field) ?? 0) } }
    return sum("misses") / sum("requests")
  }.filter(\.isFinite)
  guard let least = shares.min(), let most = shares.max() else { return nil }
  let texts = [least, most].map { $0 > 0 && $0 < 0.005 ? "under 1 %" : percent($0) }
  return (most, texts.distinct.joined(separator: " to "))
}

extension ResultLine {
  /// How the records were derived from the data file's. Nil if they are the same.
  fileprivate var sourcePhrase: String? {
    guard fields["source_records"] != nil else { return nil }
    let (own, source) = (counted(fields.text("n"), "record"), counted(fields.text("source_records"), "record"))
    return repeatsRecords
      ? "the \(own) repeat the file's \(source), with a suffix on each key"
      : "a sample of \(own) from the file's \(source)"
  }

  /// The conditions in words, in a fixed order. One is empty if it has its default, and nil if it does not apply.
  fileprivate var phrases: [String?] {
    let load = Load(fields)
    func phrase(_ field: String, unless usual: String) -> String { load[field] == usual ? "" : load.phrase(field) }
    func condition(_ name: String, _ text: (String) -> String) -> String? { conditions[name].map { text("\($0)") } }
    let isGenerated = load["data"] == "generated"
    let file = fields["data_file"] == nil ? "from a data file" : "from the file " + fields.text("data_file")
    let isYCSB = load["suite"] == "ycsb" || load["test"].hasPrefix("ycsb")
    let ofRecords: [String?] = [
      load.phrase("n"), load["data"] == "file" ? file : load.phrase("data"),
      isGenerated ? "shape " + load["shape"] : "",
      load.phrase("key_bytes"),
      load.phrase("value_bytes") + (load["data"] == "file" || fields["value_sizes"] != nil ? " on average" : ""),
      load.phrase("value_sizes"),
      fields["engine"] == nil ? nil : isGenerated ? "values of random bytes that do not compress" : "",
      condition("prefix") { "prefix " + $0 }
        ?? (fields["existing_prefix"] as? String).map { $0.isEmpty ? "" : "prefix " + $0 },
    ]
    let ofLoad: [String?] = [
      load["threads"].isEmpty ? "" : counted(load["threads"], load["suite"] == "engine" ? "thread" : "client"),
      load.phrase("connections"), load.phrase("window"), load.phrase("limit"),
      replaysRequests ? "" : phrase("distribution", unless: isYCSB ? "" : "uniform"),
      phrase("client_threads", unless: "1"),
      phrase("cache", unless: "warm"), load.phrase("event_list"), load.phrase("memory_limit"), load.phrase("restart"),
      condition("thin") { $0 == "1" ? "" : "thin " + $0 }, condition("seconds") { $0 + " s each" },
      condition("operations") { counted($0, "operation") },
      fields.text("config").contains("not pinned") ? "not pinned" : "",
      condition("interval") { "intervals of \($0) s" },
    ]
    return ofRecords + ofLoad + settingPhrases
  }

  /// The part of `phrases` that describes the configuration.
  var settingPhrases: [String?] {
    func phrase(_ field: String, unless usual: String, _ text: (String) -> String) -> String {
      ["", usual].contains(fields.text(field)) ? "" : text(fields.text(field))
    }
    let memory = (hasMemoryShare ? nil : self.memory).map { Metric.memory.text($0) + " of memory" }
    let isDurable = fields["engine"] != nil && fields.text("config").contains("durable writes")
    let all: [String?] = [
      phrase("target", unless: "") { "target " + $0 },
      phrase(fields["sites"] == nil ? "members" : "sites", unless: "1") { counted($0, "member") },
      networkPhrases[0], networkPhrases[1],
      phrase("replicas", unless: "0") { counted($0, "replica") },
      phrase("endpoint", unless: "leader") { "endpoint " + $0 }, phrase("socket", unless: "tcp") { _ in "Unix socket" },
      fields["reads"] == nil ? nil : phrase("reads", unless: "linearizable") { $0 + " reads" },
      fields.flag("tls") == true ? "TLS" : "", fields.flag("auth") == true ? "authentication" : "", memory ?? "",
      isDurable ? "durable writes" : "", conditions["under"].map { "under \($0)" } ?? "", fields.text("flags"),
    ]
    // The floor takes none of these settings.
    return program == "floor" ? all.map { _ in nil } : all
  }
}

extension Sequence<String> {
  /// The texts in their order, without empty and repeated ones.
  package var distinct: [String] {
    var seen: Set = [""]
    return filter { seen.insert($0).inserted }
  }
}
