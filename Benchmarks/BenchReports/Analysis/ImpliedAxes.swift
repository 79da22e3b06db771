// The values that release 0.2.0 used for axes that its result lines do not name.
import Foundation

/// Adds each missing axis to a line, so that old and new lines match.
func withImpliedAxes(_ line: [String: Any]) -> [String: Any] {
  let (isYCSB, test) = (line.text("suite") == "ycsb", line.text("test"))
  let shape = line["shape"] as? String ?? (isYCSB ? "ycsb" : "pods")
  let skewed = isYCSB || test.hasPrefix("ycsb-") || test.contains("zipf")
  var implied: [String: Any] = [
    "loop": "closed", "shape": shape, "client_threads": 1, "cache": "warm", "data": "generated",
    "distribution": !skewed ? "uniform" : ["d", "ycsb-d"].contains(test) ? "latest" : "zipfian",
  ]
  for (field, bytes) in impliedSizes(shape: shape) { implied[field] = bytes }
  if line["server"] != nil { implied.merge(impliedServerAxes(line)) { $1 } }
  return line.merging(implied) { stated, _ in stated }
}

func impliedSizes(shape: String) -> [String: Int] {
  [
    "key_bytes": ["random8": 8, "paths": 120, "uuid": 36][shape] ?? 24,
    "value_bytes": ["value16": 16, "value1k": 1024, "value16k": 16_384, "ycsb": 1000][shape] ?? 256,
  ]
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
