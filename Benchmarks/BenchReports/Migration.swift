// Upgrades the result files of earlier releases as they are read, so that the reports see one schema.
import BenchDrivers
import Foundation
import NeedletailSystem

/// A header or a result with the fields that the reports read. A field that the line states keeps its value, so the
/// schema number is not needed. `text` is the line's JSON, and `header` is the first line of a result's run.
func upgraded(_ fields: [String: Any], text: String = "", header: [String: Any] = [:]) -> [String: Any] {
  var line = fields
  func fill(_ name: String, _ value: Any?) { if line[name] == nil { line[name] = value } }
  func fill(_ name: String, number: Double?) { if line.number(name) == nil, let number { line[name] = number } }

  guard line["test"] != nil else {
    // The first headers identify the machine only by its hardware.
    if !(line["host"] is String) {
      line["host"] = ["cpu", "cores", "memory_bytes"].map { fields.text($0) }.joined(separator: " ")
    }
    // Without `labels`, only the text of `programs` has the user's order.
    let places = (line["programs"] as? [String: Any] ?? [:]).keys.compactMap { label in
      text.range(of: label.jsonQuoted + ":").map { ($0.lowerBound, label) }
    }
    fill("labels", places.sorted { $0 < $1 }.map(\.1))
    return line
  }

  // 0.2.0 names few axes. Its values also stand for the axes that a suite does not have.
  line.merge(impliedAxes(fields)) { stated, _ in stated }
  fill("label", fields["server"] ?? fields["engine"])
  if fields.text("config").hasPrefix("not started by this program") { fill("target", "") }
  if !(line["target"] is String) { fill("filesystem", header["filesystem"]) }
  // In 0.2.0, saturation meant that over 3 % of the requests had no response.
  if fields.flag("saturated") == nil, let offered = fields.number("offered") {
    line["saturated"] = (fields.number("unanswered") ?? 0) > 0.03 * offered
  }
  fill("samples", number: fields.number("requests"))

  // Up to 0.7.0, these figures had a second name. In 0.2.0 and for `compact`, it was the only one.
  fill("ops_per_s", number: fields.number("requests_per_s") ?? fields.number("events_per_s"))
  for name in ["p50", "p99", "p999"] { fill(name + "_ns", number: fields.number(name + "_us").map { $0 * 1e3 }) }

  // Before 0.4.0, `ycsb` wrote a field for each operation.
  let operations = YCSBStep.allCases.compactMap { step in
    (fields[step.rawValue] as? [String: Any])?.merging(["operation": step.rawValue]) { $1 }
  }
  if !operations.isEmpty { fill("by_operation", operations) }

  // Before 0.5.0, which added `conditions`, RocksDB's size included the space that it reserves beyond its files.
  if fields["conditions"] == nil, fields.text("engine") == "rocksdb" { line["file_bytes"] = nil }

  let result = ResultLine(line)
  if fields.text("suite") == "engine", result.readsDisk, result.isSampled {
    line["flaw"] =
      "Releases before 0.6.0 omit the first reads from their cold latencies, which are too low. Measure again."
  }

  // Before 0.7.0, only the actual number of a target's own keys is known.
  if fields.text("data") == "existing" { fill("existing_limit", fields["n"]) }
  return line
}

private func impliedAxes(_ line: [String: Any]) -> [String: Any] {
  let (isYCSB, test) = (line.text("suite") == "ycsb", line.text("test"))
  let shape = line["shape"] as? String ?? (isYCSB ? "ycsb" : "pods")
  let skewed = isYCSB || test.hasPrefix("ycsb-") || test.contains("zipf")
  var axes: [String: Any] = [
    "loop": "closed", "shape": shape, "client_threads": 1, "cache": "warm", "data": "generated",
    "distribution": !skewed ? "uniform" : ["d", "ycsb-d"].contains(test) ? "latest" : "zipfian",
  ]
  for (field, bytes) in Load.usualSizes(shape: shape) { axes[field] = bytes }
  if line["server"] != nil { axes.merge(impliedServerAxes(line)) { $1 } }
  return axes
}

private func impliedServerAxes(_ line: [String: Any]) -> [String: Any] {
  let (config, server) = (line.text("config"), line.text("server"))
  let members = config.components(separatedBy: " members on one disk").dropLast().first?.split(separator: " ").last
  var axes: [String: Any] = [
    "members": members.flatMap { Int($0) } ?? 1, "replicas": 0, "tls": false, "auth": false,
    "endpoint": config.contains("the follower is asked") ? "follower" : "leader",
  ]
  if ["redis", "valkey", "floor"].contains(server) { return axes }
  let isGRPC = line.text("face") == "grpc" || server.hasSuffix("-grpc") || server.hasPrefix("etcd")
  let stated = ["linearizable", "serializable"].first { config.contains($0 + " reads") }
  axes["reads"] = stated ?? (isGRPC ? "serializable" : "linearizable")
  return axes
}

extension ResultFile {
  /// Before 0.7.0, results do not state the prefix of a target's own keys, so no single line can be upgraded. They get
  /// the prefix of their counterpart in `other`, if they have exactly one.
  func withPrefixes(of other: ResultFile) -> ResultFile {
    var file = self
    for (cell, participant) in participants where cell.prefix == nil && cell.load["data"] == "existing" {
      let counterparts = other.participants.keys.filter { candidate in
        var bare = candidate
        bare.prefix = nil
        return bare == cell
      }
      guard counterparts.count == 1, participants[counterparts[0]] == nil else { continue }
      file.participants[cell] = nil
      file.participants[counterparts[0]] = participant
    }
    return file
  }
}
