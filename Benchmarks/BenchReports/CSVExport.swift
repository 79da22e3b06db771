// Writes results as CSV: one row for each result line, without histograms and time series.
import BenchDrivers
import Foundation
import NeedletailSystem

package enum CSVExport {
  /// The fields of the run's header that each row repeats.
  private static let shared = ["date", "commit", "cpu", "cores"]

  /// Writes `name.csv` next to `name.jsonl`, and returns its path.
  package static func write(beside results: String) throws -> String {
    let text = try String(contentsOfFile: results, encoding: .utf8)
    var columns = shared
    var rows: [[String: Any]] = []
    var head: [String: Any] = [:]
    for line in text.split(whereSeparator: \.isNewline) {
      guard let fields = try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any] else { continue }
      if fields["test"] == nil {
        head = fields.filter { shared.contains($0.key) }
        continue
      }
      rows.append(fields.merging(head) { own, _ in own })
      let new = fields.keys.filter {
        !$0.hasSuffix("_hdr") && $0 != "conditions" && !(fields[$0] is [Any]) && !columns.contains($0)
      }
      // Restore the line's field order, which the JSON parser does not keep.
      let places = new.map { name in (line.range(of: name.jsonQuoted + ":")?.lowerBound ?? line.endIndex, name) }
      columns += places.sorted { $0 < $1 }.map(\.1)
      for (name, value) in operationCells(fields) {
        rows[rows.count - 1][name] = value
        if !columns.contains(name) { columns.append(name) }
      }
    }
    let lines = [columns.map(cell)] + rows.map { row in columns.map { cell(row[$0] ?? "") } }
    let path = beside(results, ".csv")
    try checkReplaceable(path)
    try Data(lines.map { $0.joined(separator: ",") + "\n" }.joined().utf8).write(to: URL(fileURLWithPath: path))
    return path
  }

  package static func checkReplaceable(_ path: String) throws {
    try requireOwnFile(path) { $0.hasPrefix(shared.joined(separator: ",")) }
  }

  /// Per-operation columns, such as `read_p99_ns` and `beside_put_per_s`.
  private static func operationCells(_ fields: [String: Any]) -> [(String, Any)] {
    let entries = fields["by_operation"] as? [[String: Any]] ?? []
    return (entries.count > 1 ? entries : []).flatMap { entry in
      let name = (entry.flag("beside") == true ? "beside_" : "") + entry.text("operation") + entry.text("limit")
      return ["requests", "per_s", "missed_rate", "p50_ns", "p99_ns", "p999_ns", "max_ns"].compactMap { key in
        entry[key].map { (name + "_" + key, $0) }
      }
    }
  }

  private static func cell(_ value: Any) -> String {
    guard let text = value as? String else { return value is NSNull ? "" : "\(value)" }
    return ResultTable.csv(text)
  }
}
