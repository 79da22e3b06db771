// The metrics endpoint and its documentation list the same metrics.
import Foundation
import NeedletailServer
import NeedletailTransport
import TestSupport
import Testing

@Suite struct MetricsTests {
  private func row(_ metric: Metric) -> String { "| `\(metric.name)` | \(metric.kind) | \(metric.help) |" }

  @Test func theMetricsReferenceListsExactlyTheDeclaredMetrics() throws {
    let text = try String(contentsOfFile: checkout.path + "/docs/reference/metrics.md", encoding: .utf8)
    let rows = text.split(separator: "\n").filter { $0.hasPrefix("| `") }.map(String.init)
    #expect(rows == Metric.all.map(row))
  }

  @Test func theMetricsEndpointListsEveryMemberMetricWithHelpAndTypeInDeclarationOrder() throws {
    let server = try RunningServer(.epoll)
    defer { server.stop() }
    let socket = try PlainSocket(server.port)
    try socket.send("GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
    let page = try #require(try socket.text().components(separatedBy: "\r\n\r\n").last)
    let lines = page.split(separator: "\n")
    let heads = lines.filter { $0.hasPrefix("# ") }
    let ofMembers = Metric.all.filter { !$0.name.hasPrefix("needletail_replica_") }
    #expect(heads == ofMembers.flatMap { ["# HELP \($0.name) \($0.help)", "# TYPE \($0.name) \($0.kind)"] })
    // Every sample belongs to a declared metric.
    var name = ""
    for line in lines {
      if line.hasPrefix("# TYPE ") { name = String(line.split(separator: " ")[2]) }
      #expect(line.hasPrefix("#") || line.hasPrefix(name), "\(line)")
    }
  }
}
