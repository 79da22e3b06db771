// HTTP/1.1 over real sockets.
import Foundation
import NeedletailMember
import NeedletailServices
import NeedletailTransport
import Testing

@Suite(.serialized) struct HTTPFrontendTests {
  private func ask(_ server: RunningServer, _ request: String) throws -> String {
    let socket = try PlainSocket(server.port)
    try socket.send(request)
    socket.finishSending()
    return try socket.text()
  }

  private func statusLine(_ response: String) -> Substring { response.prefix { $0 != "\r\n" } }

  private func undated(_ response: String) -> [Substring] {
    response.split(separator: "\r\n").filter { !$0.hasPrefix("Date: ") }
  }

  private func body(_ response: String) -> String {
    response.range(of: "\r\n\r\n").map { String(response[$0.upperBound...]) } ?? ""
  }

  @Test(arguments: reactorKinds) func healthVersionAndMetricsAreServedOverHTTPAndInvalidRequestsGet4xx(
    _ kind: ReactorKind
  ) throws {
    let server = try RunningServer(kind)
    defer { server.stop() }
    let health = try ask(server, "GET /health HTTP/1.1\r\nHost: x\r\n\r\n")
    #expect(health.hasPrefix("HTTP/1.1 200 OK\r\n") && body(health) == "{\"health\":\"true\",\"reason\":\"\"}")
    let version = try ask(server, "GET /version?x=y HTTP/1.0\r\n\r\n")
    #expect(version.contains("Connection: close") && body(version).contains("\"etcdserver\":\"\(Version.compatible)\""))
    let head = try ask(server, "HEAD /metrics HTTP/1.1\r\nHost: x\r\n\r\n")
    #expect(statusLine(head).contains("200") && head.contains("Content-Length: ") && body(head) == "")
    #expect(statusLine(try ask(server, "HEAD /health HTTP/1.1\r\nHost: x\r\n\r\n")).contains("405"))
    #expect(statusLine(try ask(server, "GET /nope HTTP/1.1\r\nHost: x\r\n\r\n")).contains("404"))
    let post = try ask(server, "POST /health HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\nabc")
    #expect(statusLine(post).contains("405") && post.contains("Allow: GET\r\n") && post.contains("Connection: close"))
    for hosts in ["", "Host: a\r\nHost: a\r\n"] {
      #expect(statusLine(try ask(server, "GET /version HTTP/1.1\r\n\(hosts)\r\n")).contains("400"))
    }
    #expect(statusLine(try ask(server, "GET / HTTP/1.1\r\nHost: x\r\n folded: x\r\n\r\n")).contains("400"))
    #expect(statusLine(try ask(server, "GET nonsense\r\n\r\n")).contains("400"))
    let long = String(repeating: "a", count: 40_000)
    #expect(statusLine(try ask(server, "GET / HTTP/1.1\r\nHost: x\r\nX-Long: \(long)\r\n\r\n")).contains("431"))
    #expect(statusLine(try ask(server, "GET /\(long) HTTP/1.1\r\nHost: x\r\n\r\n")).contains("414"))
    #expect(statusLine(try ask(server, "GET /health HTTP/1.1\r\nHost")).contains("408"))
  }

  @Test func httpPathsWithDoubleSlashesOrDotSegmentsAreRedirectedToTheCleanPath() throws {
    let server = try RunningServer(.auto)
    defer { server.stop() }
    let paths = [
      "//version": "/version", "/v3//kv/../kv/range?a=//b": "/v3/kv/range?a=//b", "/./": "/", "/a/..": "/",
      "/..//x/": "/x/",
    ]
    for (odd, clean) in paths {
      let response = try ask(server, "GET \(odd) HTTP/1.1\r\nHost: x\r\n\r\n")
      #expect(
        statusLine(response).contains("301") && response.contains("\r\nLocation: \(clean)\r\n"), "\(odd): \(response)")
    }
    for path in ["/", "/version/", "/a.b/..c"] {
      #expect(statusLine(try ask(server, "GET \(path) HTTP/1.1\r\nHost: x\r\n\r\n")).contains("404"))
    }
  }

  @Test func pipelinedResponsesKeepTheirOrderHoweverRequestsAreSplit() throws {
    let server = try RunningServer(.auto)
    defer { server.stop() }
    let requests =
      "GET /health HTTP/1.1\r\nHost: x\r\nA: b\r\n\r\n"
      + "GET /nope HTTP/1.1\nHost: x\n\n"
      + "GET /version HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
    let whole = try ask(server, requests)
    let parts = whole.components(separatedBy: "HTTP/1.1 ").dropFirst().map { $0.prefix(3) }
    #expect(parts == ["200", "404", "200"])
    let bytes = Array(requests.utf8)
    for cut in stride(from: 1, to: bytes.count, by: 3) {
      let socket = try PlainSocket(server.port)
      try socket.send(Array(bytes[..<cut]))
      usleep(300)
      try socket.send(Array(bytes[cut...]))
      #expect(try undated(socket.text()) == undated(whole), "cut at \(cut)")
    }
  }

  @Test func metricsCountHandledRequests() throws {
    let server = try RunningServer(.epoll)
    defer { server.stop() }
    let socket = try PlainSocket(server.port)
    try socket.send(preface)
    _ = try socket.frame()
    for i in 1...3 {
      try socket.send(frame(.put, putBody("k\(i)", [1]), stream: UInt32(i)))
      #expect(try socket.frame().header.code == .ok)
    }
    try socket.send(frame(.range, rangeBody("k1"), stream: 4) + frame(.range, [], stream: 5))
    _ = try socket.frame()
    _ = try socket.frame()
    let page = body(try ask(server, "GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n"))
    var samples: [String: Double] = [:]
    for line in page.split(separator: "\n") where !line.hasPrefix("#") {
      let parts = line.split(separator: " ")
      #expect(parts.count == 2, "\(line)")
      samples[String(parts[0])] = Double(parts[1])
    }
    func of(_ name: String, _ method: String, code: String? = nil, _ more: String = "") -> Double? {
      let first = code.map { "grpc_code=\"\($0)\"," } ?? ""
      return samples[
        "\(name){\(first)grpc_method=\"\(method)\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"\(more)}"]
    }
    #expect(of("grpc_server_started_total", "Put") == 3)
    #expect(of("grpc_server_handled_total", "Put", code: "OK") == 3)
    #expect(of("grpc_server_handling_seconds_count", "Put") == 3)
    #expect(of("grpc_server_handling_seconds_bucket", "Put", ",le=\"+Inf\"") == 3)
    #expect(of("grpc_server_handled_total", "Range", code: "OK") == 1)
    #expect(of("grpc_server_handled_total", "Range", code: "InvalidArgument") == 1)
    #expect(samples["etcd_mvcc_put_total"] == 3 && samples["etcd_server_proposals_applied_total"] == 4)
    #expect(samples["etcd_server_has_leader"] == 1 && (samples["process_resident_memory_bytes"] ?? 0) > 1e6)
    let written = samples["etcd_disk_wal_fsync_duration_seconds_count"] ?? 0
    #expect(written >= 1 && written <= 5 && (samples["etcd_disk_wal_fsync_duration_seconds_sum"] ?? 0) > 0)
    #expect((samples["needletail_backend_commit_duration_seconds_count"] ?? 0) >= 1)
    #expect((samples["etcd_mvcc_db_total_size_in_bytes"] ?? 0) > 0)
  }

  @Test(arguments: [BucketBounds.none, .handling, .diskSync, .apply])
  func eachLatencyHistogramBucketCountsExactlyTheSamplesUpToItsBound(bounds: BucketBounds) {
    let histogram = LatencyHistogram(bounds)
    defer { histogram.free() }
    let limits = LatencySum(histogram).buckets(exponents: 0..<64).map(\.bound_ns)
    #expect(limits.count >= 64 && zip(limits, limits.dropFirst()).allSatisfy { $0 < $1 })
    let values: [UInt64] = limits.flatMap { [$0 - 1, $0, $0 + 1] } + [.max]
    for value in values { histogram.record(value, times: 2) }
    let sum = LatencySum(histogram)
    #expect(Int(sum.count) == 2 * values.count)
    for bucket in sum.buckets(exponents: 0..<64) {
      let expected = values.filter { $0 <= bucket.bound_ns }.count
      #expect(Int(bucket.count) == 2 * expected)
    }
  }
}
