// Splits a result into one result per operation, so that `report` and `compare` rank an operation like any other load.
import ArgumentParser
import BenchDrivers

extension ResultLine {
  /// Fields that describe the whole measurement rather than one operation.
  private static let mergedFields: Set = [
    "by_operation", "intervals", "server_cpu", "server_cpu_us_per_request", "upstream_cpu_us_per_request",
    "replica_cpu_us_per_request", "disk_bytes_per_write", "disk_bytes_read_per_op", "rss_peak_bytes",
  ]

  private var entries: [[String: Any]] { fields["by_operation"] as? [[String: Any]] ?? [] }

  private var measuredEntries: [[String: Any]] { entries.filter { $0.flag("beside") != true } }

  /// The name that `--operation` matches.
  var operation: String {
    if fields["operation"] != nil { return fields.text("operation") }
    let measured = measuredEntries
    return measured.count > 1 ? "all" : measured.first?.text("operation") ?? fields.text("test")
  }

  /// One line for each operation of a mixed load, and for each background load. A load with a single operation needs no
  /// extra line for it.
  var operationLines: [ResultLine] {
    let isMix = measuredEntries.count > 1
    return entries.filter { isMix || $0.flag("beside") == true }.map { entry in
      var own = fields.filter { !Self.mergedFields.contains($0.key) }
      for key in ["operation", "requests", "errors", "samples", "latency_hdr", "intervals"] { own[key] = entry[key] }
      for key in ["p50_ns", "p99_ns", "p999_ns", "max_ns"] { own[key] = entry[key] }
      own["ops_per_s"] = entry["per_s"]
      own["missed_background"] = missesBackgroundRate
      var pauses = pauses
      if entry.flag("beside") == true {
        own["background"] = entry["limit"] == nil ? "yes" : entry.text("limit")
        (own["saturated"], own["late_hdr"]) = (entry.flag("missed_rate") ?? false, nil)
        pauses?.inFlight = nil
      }
      return ResultLine(run: run, fields: own, text: "", pauses: pauses)
    }
  }

  var missesBackgroundRate: Bool {
    fields.flag("missed_background") ?? entries.contains { $0.flag("missed_rate") == true }
  }
}

var operationHelp: ArgumentHelp {
  ArgumentHelp(
    "Only this operation, such as read, update, get or put. 'all' is the merged result of a mixed load.",
    valueName: "name")
}
