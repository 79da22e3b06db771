// The setting `beside`.
import BenchDrivers
import NeedletailYAML

extension BackgroundLoad {
  private static let axesMax = 8
  private static let combinationsMax = 1_000

  private static func axis(_ settings: Settings) throws -> [BackgroundLoad] {
    _ = (try settings.required("test"), try settings.required("rate"))
    let tests = "one of " + ServerTest.allCases.map(\.rawValue).joined(separator: ", ")
    let test = try settings.value("test", tests) { name in ServerTest.allCases.first { $0.rawValue == name } } ?? .get
    let limit =
      test.row.limit != nil ? try settings.value("limit", "a number from 1 to 1M") { parseCount($0, limits) } : nil
    let rates = try settings.values("rate", "a rate in requests/s, or a list of rates", rate) ?? []
    let endpoints = try settings.values("endpoint", MemberChoice.expected, MemberChoice.init)
    try settings.finish("for this test")
    return axis(test, limit: limit, rates: rates, endpoints: endpoints)
  }

  /// Every combination of the rates in the setting `beside`. Nil without that setting.
  static func combinations(_ settings: Settings) throws -> [[BackgroundLoad]]? {
    guard let axes = try axes(settings) else { return nil }
    guard Set(axes.map { $0[0].unit }).count == axes.count else {
      throw settings.error(
        "beside",
        "names a test twice: give it a list of rates or endpoints, such as put@1k/5k, put@1k@a/b or 'rate: [1k, 5k]'")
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
      try axis(settings.nested(node, line: entry.line, "a load of 'beside'", ["test", "rate", "limit", "endpoint"]))
    }
  }
}
