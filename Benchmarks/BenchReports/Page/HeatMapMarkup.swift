// Heat maps of connections by requests in flight: one table for each configuration, all on one scale.
import BenchDrivers
import Foundation

struct HeatMapMarkup {
  let analysis: Analysis
  let looks: SeriesStyles

  struct View: Encodable {
    let name: String
    let html: String
  }

  /// One view for each test and metric. Tests with only one combination of connections and depth are omitted.
  var views: [View] {
    let closed = analysis.resultsByLoad.filter { $0.load["loop"] == "closed" && $0.load.number("depth") != nil }
    let groups = Dictionary(grouping: closed) { $0.load.without(["connections", "depth"]) }
    let shown = groups.filter { Set($0.value.map(\.load)).count > 1 }.sorted { $0.key < $1.key }
    let names = LoadNames(shown.map(\.key))
    return shown.flatMap { load, resultsByLoad in
      let test = names[load]
      return analysis.columns.compactMap { figure in
        view("\(test): \(figure.name)", resultsByLoad, higherIsBetter: figure.isRate, figure.text) {
          $0.series(figure)?.value
        }
      }
        + [
          view("\(test): server CPU utilization", resultsByLoad, higherIsBetter: true, percent) { participant in
            let shares = participant.lines.compactMap { $0.fields.number("server_cpu") }
            return shares.isEmpty ? nil : median(shares)
          }
        ].compactMap { $0 }
    }
  }

  private func view(
    _ name: String, _ resultsByLoad: [LoadResults], higherIsBetter: Bool, _ text: (Double) -> String,
    _ value: (ConfigurationResults) -> Double?
  ) -> View? {
    var cells: [String: [Load: Double]] = [:]
    for loadResults in resultsByLoad {
      for participant in loadResults.participants {
        cells[participant.label, default: [:]][loadResults.load] = value(participant)
      }
    }
    let all = cells.values.flatMap(\.values).filter { $0 > 0 }
    guard let least = all.min(), let most = all.max() else { return nil }
    func shade(_ value: Double) -> Double {
      let place = most > least ? log(max(value, least) / least) / log(most / least) : 0.5
      return higherIsBetter ? place : 1 - place
    }
    let tables = looks.order.filter { cells[$0]?.isEmpty == false }.map { label in
      table(label, resultsByLoad) { load in
        let caveats = analysis.participant(load, label)?.caveats.map { "<small class=\"note\">\($0)</small>" } ?? []
        return cells[label]?[load].map { (text($0) + caveats.joined(), shade($0)) }
      }
    }
    return View(name: name, html: tables.joined())
  }

  private func table(_ label: String, _ resultsByLoad: [LoadResults], _ cell: (Load) -> (String, Double)?) -> String {
    func all(_ field: String) -> [Double] { Set(resultsByLoad.compactMap { $0.load.number(field) }).sorted() }
    let depths = all("depth")
    let head = depths.map { "<th scope=\"col\">\(JSONLine.figure($0)) in flight</th>" }.joined()
    let rows = all("connections").map { connections in
      let cells = depths.map { depth in
        let loadResults = resultsByLoad.first {
          $0.load.number("connections") == connections && $0.load.number("depth") == depth
        }
        guard let (text, shade) = loadResults.flatMap({ cell($0.load) }) else { return "<td class=\"none\"></td>" }
        return "<td class=\"\(shade > 0.5 ? "high" : "low")\" style=\"--t:\(Int(shade * 100))%\">\(text)</td>"
      }
      return "<tr><th scope=\"row\">\(JSONLine.figure(connections))</th>\(cells.joined())</tr>"
    }
    return """
      <table class="heat r\(looks.index(label))"><caption>\(looks.name(label))</caption><thead><tr><th scope="col">connections</th>\(head)</tr></thead>
      <tbody>\(rows.joined())</tbody></table>
      """
  }
}
