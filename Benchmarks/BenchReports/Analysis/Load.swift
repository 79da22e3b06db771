// The parameters of a measurement other than the configuration. Only results with equal loads are comparable.
import BenchDrivers
import Foundation

package struct Load: Hashable, Comparable {
  private static let fields = [
    "suite", "test", "shape", "n", "threads", "connections", "depth", "value_bytes", "watchers", "window", "loop",
    "target_per_s", "memory_limit", "key_bytes", "limit", "distribution", "client_threads", "cache", "data",
    "event_list", "thin", "commit_rate", "restart", "beside_list", "within", "value_sizes", "requests_hash",
    "memory_share", "inputs", "host", "background", "operation",
  ]

  private var values: [String]

  /// `host` names the machine if the files come from several machines.
  package init(_ line: [String: Any], host: String = "") {
    // Ignore `n` for watch results: it follows from the other fields.
    let ignored = line.text("suite") == "watch" ? "n" : ""
    values = Self.fields.map { $0 == "host" ? host : $0 == ignored ? "" : line.text($0) }
  }

  /// Empty if the suite has no such field.
  package subscript(_ field: String) -> String { Self.fields.firstIndex(of: field).map { values[$0] } ?? "" }

  /// Describes the input files, if they differ from those of an otherwise equal load.
  var inputs: String {
    get { self["inputs"] }
    set { if let index = Self.fields.firstIndex(of: "inputs") { values[index] = newValue } }
  }

  func number(_ field: String) -> Double? { Double(self[field]) }

  /// The offered rate of an open loop, in requests/s.
  package var target: Double? { number("target_per_s") }

  /// Whether this is a whole capacity search rather than one of its steps.
  package var isSearch: Bool { !self["within"].isEmpty && target == nil }
  var isSearchStep: Bool { !self["within"].isEmpty && target != nil }
  package var latencyLimit: LatencyLimit? { LatencyLimit(self["within"]) }

  package var background: [BackgroundLoad] { BackgroundLoad.all(in: self["beside_list"]) }
  /// Whether this is a background load rather than the measured load or one of its operations.
  var isBackground: Bool { !self["background"].isEmpty }
  /// The measurement that this operation belongs to.
  var whole: Load { without(["background", "operation"]) }

  /// `read` or `background put`. Empty for a whole measurement.
  var operationName: String {
    let limit = Int(self["background"]).map { ", limit " + grouped("\($0)") } ?? ""
    return ((isBackground ? "background " : "") + self["operation"] + limit).sanitized
  }

  /// Ascending order; numbers sort before text.
  package static func < (a: Load, b: Load) -> Bool {
    for (field, (x, y)) in zip(fields, zip(a.values, b.values)) where x != y {
      if x.isEmpty || y.isEmpty, ["target_per_s", "background", "operation"].contains(field) { return x.isEmpty }
      if field == "beside_list", case let (m, n) = (a.background.map(\.rate), b.background.map(\.rate)), m != n {
        return m.lexicographicallyPrecedes(n)
      }
      switch (Double(x), Double(y)) {
      case (let m?, let n?) where m != n: return m < n
      case (_?, nil): return true
      case (nil, _?): return false
      default: return x < y
      }
    }
    return false
  }

  /// The load without its target rate. Loads of one kind form a curve.
  package var kind: Load { without(["target_per_s"]) }

  /// The load without its concurrency and target rate.
  package var test: Load { without(["threads", "connections", "depth", "watchers", "window", "target_per_s"]) }

  /// The load on a target's own keys, whose number and sizes change while it is in use. `limit` is the `n` that was
  /// asked for, if that tells the loads of a run apart.
  func ofLiveKeys(limit: String) -> Load {
    var load = without(["key_bytes", "value_bytes"])
    if let index = Self.fields.firstIndex(of: "n") { load.values[index] = limit }
    return load
  }

  package func without(_ fields: Set<String>) -> Load {
    var load = self
    for (i, field) in Self.fields.enumerated() where fields.contains(field) { load.values[i] = "" }
    return load
  }

  /// The suite, loop and test.
  package var what: String { self["suite"] + " " + self["loop"] + " " + self["test"] }

  var family: String { self["suite"] + " " + self["loop"] }

  fileprivate func differing(from other: Load) -> [String] {
    Self.fields.indices.filter { values[$0] != other.values[$0] }.map { Self.fields[$0] }
  }

  /// A field in words, such as `cold cache`. Empty if the load lacks it.
  func phrase(_ field: String) -> String {
    let value = self[field]
    if value.isEmpty { return "" }
    return switch field {
    case "threads": counted(value, self["test"].contains("+processes") ? "reader" : "thread")
    case "watchers": counted(value, "watcher")
    case "connections": counted(value, "connection") + (["", "1"].contains(self["depth"]) ? "" : " × \(self["depth"])")
    case "window", "thin": field + " " + value
    case "n": counted(value, "record")
    case "key_bytes": grouped(value) + "-byte keys"
    case "value_bytes": grouped(value) + "-byte values"
    case "value_sizes": "sizes " + value
    case "limit": "limit " + grouped(value)
    case "client_threads": counted(value, "client thread")
    case "cache", "data": value + " " + field
    case "commit_rate": grouped(value) + " commits/s"
    case "memory_limit": readable(Double(value) ?? 0) + "B of memory"
    case "memory_share": "memory for \(shareText(Double(value) ?? 0)) of the data"
    case "distribution" where value == "file": "keys from a file"
    case "requests_hash": "requests " + value.prefix(8)
    case "restart": "restarted"
    case "beside_list": "beside " + background.map(\.title).joined(separator: " and ")
    case "host": "on " + value
    default: value
    }
  }

  /// The sizes that the name of a shape implies.
  static func usualSizes(shape: String) -> [String: Int] {
    [
      "key_bytes": ["random8": 8, "paths": 120, "uuid": 36][shape] ?? 24,
      "value_bytes": ["value16": 16, "value1k": 1024, "value16k": 16_384, "ycsb": 1000][shape] ?? 256,
    ]
  }

  /// A title such as `40,000 reads/s`, followed by the fields that `isNamed` selects.
  fileprivate func name(varyingInShape: Set<String>, _ isNamed: (String) -> Bool) -> String {
    func part(_ field: String, always: Bool = false) -> String { always || isNamed(field) ? phrase(field) : "" }
    let implied = isNamed("shape") ? Self.usualSizes(shape: self["shape"]) : [:]
    let hasTable = RecordShape(rawValue: self["shape"]).map { !Dataset(shape: $0).hasComputedKeys } ?? false
    func size(_ field: String) -> String {
      Int(self[field]) == implied[field] || isNamed("shape") && hasTable && !varyingInShape.contains(field)
        ? "" : part(field)
    }
    let parts: [String] = [
      title, part("threads"), phrase("watchers"),
      part("connections", always: target == nil && !isSearch && self["watchers"].isEmpty || isNamed("depth")),
      part("window"), self["data"] == "file" ? "" : part("shape"), part("n"), size("key_bytes"), size("value_bytes"),
      part("value_sizes"), phrase("inputs"), part("limit"), part("distribution"), part("requests_hash"),
      part("client_threads"), part("cache"), part("data"), part("event_list"), phrase("thin"), phrase("commit_rate"),
      part("memory_limit"), phrase("memory_share"), part("restart"), phrase("beside_list"),
      isSearchStep ? "search step" : latencyLimit?.title ?? "", part("host"),
    ]
    return parts.filter { !$0.isEmpty }.joined(separator: ", ").sanitized
      + (operationName.isEmpty ? "" : ": " + operationName)
  }

  private var title: String {
    let plain = ["get": "reads", "put": "writes"][self["test"]].flatMap { self["suite"] == "server" ? $0 : nil }
    let workload = String(self["test"].trimmingPrefix("ycsb-"))
    let isYCSB = self["suite"] == "ycsb" || workload != self["test"]
    let test = isYCSB ? "YCSB " + (workload.count == 1 ? workload.uppercased() : workload) : workload
    guard let target else { return plain ?? test }
    return grouped(JSONLine.figure(target)) + (plain.map { " \($0)/s" } ?? " \(test) requests/s")
  }
}

/// `all`, `1/4` or `30 %`
func shareText(_ share: Double) -> String {
  let parts = (1 / share).rounded()
  guard abs(parts * share - 1) < 1e-3 else { return percent(share) }
  return parts == 1 ? "all" : "1/" + JSONLine.figure(parts)
}

/// Short names for loads. A field is omitted if all loads of the same suite and loop share its value.
package struct LoadNames {
  private var varying: [String: Set<String>] = [:]

  init(_ loads: some Sequence<Load>) {
    var first: [String: Load] = [:]
    for load in loads {
      for group in [load.family, load.what, load["shape"]] {
        let other = first[group, default: load]
        first[group] = other
        varying[group, default: []].formUnion(load.differing(from: other))
      }
    }
  }

  /// The load's short name. Many tests imply a distribution, and only gets have a file of requests, so these are named
  /// only if they vary within a test.
  package subscript(_ load: Load) -> String {
    load.name(varyingInShape: varying[load["shape"]] ?? []) {
      varying[["distribution", "requests_hash"].contains($0) ? load.what : load.family]?.contains($0) ?? false
    }
  }
}
