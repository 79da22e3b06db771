// What was asked of a configuration. Only lines that were asked the same can be compared.
import Foundation

struct Load: Hashable, Comparable {
  private static let fields = [
    "suite", "test", "shape", "n", "threads", "connections", "depth", "value_bytes", "watchers", "window", "loop",
    "target_per_s", "memory_limit", "key_bytes", "limit", "distribution", "client_threads", "cache", "data",
    "event_list", "commit_rate", "host",
  ]

  private var values: [String]

  /// `host`: where files are of several machines.
  init(_ line: [String: Any], host: String = "") {
    // The number of watched keys follows from the other fields, and old lines do not state it.
    let ignored = line.text("suite") == "watch" ? "n" : ""
    values = Self.fields.map { $0 == "host" ? host : $0 == ignored ? "" : line.text($0) }
  }

  /// Empty where the suite has no such thing.
  subscript(_ field: String) -> String { Self.fields.firstIndex(of: field).map { values[$0] } ?? "" }

  func number(_ field: String) -> Double? { Double(self[field]) }

  /// Requests/s that were due, whatever the server did.
  var target: Double? { number("target_per_s") }

  /// From small to large; numbers before words.
  static func < (a: Load, b: Load) -> Bool {
    for (x, y) in zip(a.values, b.values) where x != y {
      switch (Double(x), Double(y)) {
      case (let m?, let n?) where m != n: return m < n
      case (_?, nil): return true
      case (nil, _?): return false
      default: return x < y
      }
    }
    return false
  }

  /// Loads of one kind differ in how much they ask, so they make a curve.
  var kind: Load { without(["target_per_s"]) }

  /// What is done, however much of it.
  var test: Load { without(["threads", "connections", "depth", "watchers", "window", "target_per_s"]) }

  func without(_ fields: Set<String>) -> Load {
    var load = self
    for (i, field) in Self.fields.enumerated() where fields.contains(field) { load.values[i] = "" }
    return load
  }

  /// Suite and test.
  var what: String { self["suite"] + " " + self["loop"] + " " + self["test"] }

  fileprivate var family: String { self["suite"] + " " + self["loop"] }

  fileprivate func differing(from other: Load) -> [String] {
    Self.fields.indices.filter { values[$0] != other.values[$0] }.map { Self.fields[$0] }
  }

  /// `40,000 reads/s`, and those of the fields that `isNamed` wants.
  fileprivate func name(_ isNamed: (String) -> Bool) -> String {
    func part(_ field: String, always: Bool = false, _ text: (String) -> String) -> String? {
      self[field].isEmpty || !(always || isNamed(field)) ? nil : text(self[field])
    }
    // A named shape implies its usual sizes.
    let implied = isNamed("shape") ? impliedSizes(shape: self["shape"]) : [:]
    func size(_ field: String, _ things: String) -> String? {
      Int(self[field]) == implied[field] ? nil : part(field) { grouped($0) + "-byte " + things }
    }
    let depth = ["", "1"].contains(self["depth"]) ? "" : " × \(self["depth"])"
    let parts: [String?] = [
      title,
      part("threads") { counted($0, self["test"].contains("+processes") ? "reader" : "thread") },
      part("watchers", always: true) { counted($0, "watcher") },
      part("connections", always: target == nil && self["watchers"].isEmpty || isNamed("depth")) {
        counted($0, "connection") + depth
      },
      part("window") { "window \($0)" },
      part("shape") { $0 },
      part("n") { grouped($0) + " records" },
      size("key_bytes", "keys"),
      size("value_bytes", "values"),
      part("limit") { "limit " + grouped($0) },
      part("distribution") { $0 },
      part("client_threads") { counted($0, "client thread") },
      part("cache") { $0 + " cache" },
      part("data") { $0 + " data" },
      part("event_list") { $0 },
      part("commit_rate", always: true) { grouped($0) + " commits/s" },
      part("memory_limit") { readable(Double($0) ?? 0) + "B of memory" },
      part("host") { "on " + $0 },
    ]
    return parts.compactMap { $0 }.joined(separator: ", ").harmless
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

/// Short names: what is the same for all of a family goes without saying.
struct LoadNames {
  private var varying: [String: Set<String>] = [:]

  init(_ loads: some Sequence<Load>) {
    var first: [String: Load] = [:]
    for load in loads {
      for group in [load.family, load.what] {
        let other = first[group, default: load]
        first[group] = other
        varying[group, default: []].formUnion(load.differing(from: other))
      }
    }
  }

  /// Many tests imply a distribution, so it is named only if it varies within a test.
  subscript(_ load: Load) -> String {
    load.name { varying[$0 == "distribution" ? load.what : load.family]?.contains($0) ?? false }
  }
}

/// `40000` as `40,000`.
func grouped(_ digits: String) -> String {
  guard digits.allSatisfy(\.isASCII), Int(digits) != nil else { return digits }
  var text = ""
  for (place, digit) in digits.reversed().enumerated() {
    if place > 0, place % 3 == 0, digit != "-" { text.append(",") }
    text.append(digit)
  }
  return String(text.reversed())
}

func counted(_ count: String, _ thing: String) -> String {
  grouped(count) + " " + thing + (count == "1" ? "" : "s")
}
