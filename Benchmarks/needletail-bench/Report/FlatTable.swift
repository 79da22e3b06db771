// Results as a table for spreadsheets: a row for each line, without histograms and time series.
import Foundation

enum FlatTable {
  /// Of the run: the same in all of its rows.
  private static let shared = ["date", "commit", "cpu", "cores"]

  /// Writes `name.csv` beside `name.jsonl`, and returns its path.
  static func write(beside results: String) throws -> String {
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
      let new = fields.keys.filter { !$0.hasSuffix("_hdr") && !(fields[$0] is [Any]) && !columns.contains($0) }
      // In the line's order, which the parser does not keep.
      let places = new.map { name in (line.range(of: JSONLine.quoted(name) + ":")?.lowerBound ?? line.endIndex, name) }
      columns += places.sorted { $0 < $1 }.map(\.1)
    }
    let lines = [columns.map(cell)] + rows.map { row in columns.map { cell(row[$0] ?? "") } }
    let path = beside(results, ".csv")
    try Data(lines.map { $0.joined(separator: ",") + "\n" }.joined().utf8).write(to: URL(fileURLWithPath: path))
    return path
  }

  private static func cell(_ value: Any) -> String {
    guard let text = value as? String else { return value is NSNull ? "" : "\(value)" }
    return ResultTable.csv(text)
  }
}
