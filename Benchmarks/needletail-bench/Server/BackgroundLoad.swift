// Requests that run concurrently with the measured load: an open loop of one test, on its own connections.
import NeedletailYAML

struct BackgroundLoad: Hashable, CustomStringConvertible {
  /// Deep enough that slow responses do not lower the rate.
  static let shape = LoadShape(connections: 4, depth: 64)

  let test: ServerTest
  /// The number of keys per `range`.
  let limit: Int?
  /// Requests per second. A rate of 0 sends nothing, and serves as the baseline among several rates.
  let rate: Double

  var workload: ServerWorkload {
    var workload = ServerWorkload(test)
    workload.limit = limit
    return workload
  }

  /// The syntax of `--beside`, such as `range:10000@5`.
  var description: String { test.rawValue + (limit.map { ":\($0)" } ?? "") + "@" + JSONLine.figure(rate) }

  /// `10,000-key ranges/s`
  var unit: String { (limit.map { grouped("\($0)") + "-key " } ?? "") + test.rawValue + "s/s" }

  var title: String { grouped(JSONLine.figure(rate)) + " " + unit }

  /// The loads of a result's `beside_list`.
  static func all(in text: String) -> [BackgroundLoad] { list(text).flatMap { axis($0) ?? [] } }
}

// An axis is one test at each of its rates.
extension BackgroundLoad {
  private static let limits = 1...1_000_000
  private static let axesMax = 8
  private static let combinationsMax = 1_000

  private static func rate(_ text: String) -> Double? {
    parseCount(text, 0...10_000_000).map(Double.init) ?? Double(text).flatMap { (0.01...1e3).contains($0) ? $0 : nil }
  }

  private static func axis(_ test: ServerTest, limit: Int?, rates: [Double]) -> [BackgroundLoad] {
    rates.map { BackgroundLoad(test: test, limit: limit ?? test.row.limit, rate: $0) }
  }

  /// `put@1k`, `put@0/1k/5k` or `range:10k@5`.
  private static func axis(_ text: String) -> [BackgroundLoad]? {
    let parts = text.components(separatedBy: "@")
    let names = parts[0].components(separatedBy: ":")
    guard parts.count == 2, let test = ServerTest.allCases.first(where: { $0.rawValue == names[0] }) else { return nil }
    let limit = names.count == 2 && test.row.limit != nil ? parseCount(names[1], limits) : nil
    let rates = parts[1].components(separatedBy: "/").map(rate)
    guard names.count == 1 || limit != nil, !rates.contains(nil) else { return nil }
    return axis(test, limit: limit, rates: rates.compactMap { $0 })
  }

  private static func axis(_ settings: Settings) throws -> [BackgroundLoad] {
    _ = (try settings.required("test"), try settings.required("rate"))
    let tests = "one of " + ServerTest.allCases.map(\.rawValue).joined(separator: ", ")
    let test = try settings.value("test", tests) { name in ServerTest.allCases.first { $0.rawValue == name } } ?? .get
    let limit =
      test.row.limit != nil ? try settings.value("limit", "a number from 1 to 1M") { parseCount($0, limits) } : nil
    let rates = try settings.values("rate", "a rate in requests/s, or a list of rates", rate) ?? []
    _ = try settings.finish("for this test")
    return axis(test, limit: limit, rates: rates)
  }

  /// Every combination of the rates in the setting `beside`. Nil without that setting.
  static func combinations(_ settings: Settings) throws -> [[BackgroundLoad]]? {
    guard let axes = try axes(settings) else { return nil }
    guard Set(axes.map { $0[0].unit }).count == axes.count else {
      throw settings.error(
        "beside", "names a test twice: give it a list of rates, such as put@1k/5k or 'rate: [1k, 5k]'")
    }
    guard axes.count <= axesMax, axes.reduce(1.0, { $0 * Double($1.count) }) <= Double(combinationsMax) else {
      throw settings.error("beside", "may have \(axesMax) loads and \(combinationsMax) combinations of rates at most")
    }
    return axes.reduce([[]]) { combinations, axis in combinations.flatMap { loads in axis.map { loads + [$0] } } }
  }

  private static func axes(_ settings: Settings) throws -> [[BackgroundLoad]]? {
    guard let entry = settings["beside"] else { return nil }
    var nodes = [entry.node]
    if case .sequence(let some) = entry.node { nodes = some }
    guard case .mapping = nodes.first else {
      let example = entry.line == nil ? "put@1k,range:10k@5" : "[{test: put, rate: 1k}]"
      return try settings.values("beside", "a list such as \(example)", axis)
    }
    return try nodes.map { node in
      try axis(settings.nested(node, line: entry.line, "a load of 'beside'", ["test", "rate", "limit"]))
    }
  }
}
