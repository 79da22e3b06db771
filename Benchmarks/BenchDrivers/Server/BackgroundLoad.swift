// Requests that run concurrently with the measured load: an open loop of one test, on its own connections.

package struct BackgroundLoad: Hashable, CustomStringConvertible {
  /// Deep enough that slow responses do not lower the rate.
  package static let shape = LoadShape(connections: 4, depth: 64)

  package let test: ServerTest
  /// The number of keys per `range`.
  package let limit: Int?
  /// Requests per second. A rate of 0 sends nothing, and serves as the baseline among several rates.
  package let rate: Double
  /// Nil for the endpoint of the measured load.
  package let endpoint: MemberChoice?

  package var workload: ServerWorkload {
    var workload = ServerWorkload(test)
    workload.limit = limit
    return workload
  }

  /// The syntax of `--beside`, such as `range:10000@5` or `put@100@leader`.
  package var description: String {
    test.rawValue + (limit.map { ":\($0)" } ?? "") + "@" + JSONLine.figure(rate) + (endpoint.map { "@\($0)" } ?? "")
  }

  /// `10,000-key ranges/s`
  package var unit: String { (limit.map { grouped("\($0)") + "-key " } ?? "") + test.rawValue + "s/s" }

  /// `puts/s at the leader`
  package var placedUnit: String { unit + (endpoint.map { " at " + $0.title } ?? "") }

  package var title: String { grouped(JSONLine.figure(rate)) + " " + placedUnit }

  /// The loads of a result's `beside_list`.
  package static func all(in text: String) -> [BackgroundLoad] { list(text).flatMap { axis($0) ?? [] } }
}

// An axis is one test at each of its rates and endpoints.
extension BackgroundLoad {
  package static let limits = 1...1_000_000

  package static func rate(_ text: String) -> Double? {
    parseCount(text, 0...10_000_000).map(Double.init) ?? Double(text).flatMap { (0.01...1e3).contains($0) ? $0 : nil }
  }

  package static func axis(_ test: ServerTest, limit: Int?, rates: [Double], endpoints: [MemberChoice]?)
    -> [BackgroundLoad]
  {
    (endpoints?.map(Optional.some) ?? [nil]).flatMap { endpoint in
      rates.map { BackgroundLoad(test: test, limit: limit ?? test.row.limit, rate: $0, endpoint: endpoint) }
    }
  }

  /// `put@1k`, `put@0/1k/5k`, `range:10k@5` or `put@100@a/b`.
  package static func axis(_ text: String) -> [BackgroundLoad]? {
    let parts = text.components(separatedBy: "@")
    let names = parts[0].components(separatedBy: ":")
    guard (2...3).contains(parts.count), let test = ServerTest.allCases.first(where: { $0.rawValue == names[0] }) else {
      return nil
    }
    let limit = names.count == 2 && test.row.limit != nil ? parseCount(names[1], limits) : nil
    let rates = parts[1].components(separatedBy: "/").map(rate)
    let endpoints = parts.count == 3 ? parts[2].components(separatedBy: "/").map(MemberChoice.init) : nil
    guard names.count == 1 || limit != nil, !rates.contains(nil), endpoints?.contains(nil) != true else { return nil }
    return axis(test, limit: limit, rates: rates.compactMap { $0 }, endpoints: endpoints?.compactMap { $0 })
  }
}
