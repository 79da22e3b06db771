// Endpoint parsing, and the arithmetic of deadlines and key ranges.

import Testing

@testable import NeedletailClient

@Suite struct EndpointTests {
  @Test func endpointsParseAsHostPortURLOrUnixSocketAndDefaultToPort2379() throws {
    #expect(try Endpoint("127.0.0.1:2379").address == .network(host: "127.0.0.1", port: 2379))
    #expect(try Endpoint("http://db.example:80/").address == .network(host: "db.example", port: 80))
    #expect(try Endpoint("localhost").address == .network(host: "localhost", port: 2379))
    #expect(try Endpoint("[::1]:2380").address == .network(host: "::1", port: 2380))
    #expect(try Endpoint("[::1]").address == .network(host: "::1", port: 2379))
    #expect(try Endpoint("unix:/run/n.sock").address == .unix(path: "/run/n.sock"))
    #expect(try Endpoint("unix:///run/n.sock").address == .unix(path: "/run/n.sock"))
    #expect(try Endpoint("http://127.0.0.1:1").text == "http://127.0.0.1:1")
    #expect(try Endpoint("unixs:/run/n.sock").address == .unix(path: "/run/n.sock"))
    #expect(try Endpoint("https://db.example").address == .network(host: "db.example", port: 2379))
    #expect(try Endpoint("https://a").security != nil && Endpoint("a").security == nil)
    #expect(try Endpoint(":2380").address == .network(host: "127.0.0.1", port: 2380))
    #expect(try Endpoint.list("a:1,b:2").map(\.text) == ["a:1", "b:2"])
    #expect(try Endpoint.list(" a:1, ,b:2 ,").map(\.text) == ["a:1", "b:2"])
  }

  @Test(arguments: [
    "", ":", "[]:1", "a:", "a:0", "a:65536", "a:x", "a:+1", "a:-1", "https://", "ftp://a", "::1", "[::1", "[::1]x",
    "a/b",
    "http://", "unix:", "unix:" + String(repeating: "x", count: 108), "a\0b:1", "a:１",
  ])
  func theEndpointParserRejectsMalformedSchemesHostsPortsAndSocketPaths(_ text: String) {
    do {
      _ = try Endpoint(text)
      Issue.record("\(text) was taken")
    } catch {
      guard case .invalidEndpoint = error else {
        Issue.record("\(error)")
        return
      }
    }
  }

  @Test(arguments: ["http://root:secret@a:1", "b:1,https://root:secret,more@a", "root:secret/@x@a", "ftp://secret@a"])
  func anInvalidEndpointErrorHidesTheCredentialsInTheURL(_ text: String) {
    let error = #expect(throws: ClientError.self) { try Endpoint.list(text) }
    #expect(error?.description.hasPrefix("invalid endpoint \"***@a") == true)
  }

  @Test func aSocketPathMayContainAnAtSign() throws {
    #expect(try Endpoint.list("a:1, unix:/run/a@1").last?.address == .unix(path: "/run/a@1"))
  }

  @Test func anEmptyEndpointListIsRejected() {
    for text in ["", ",", " , "] { #expect(throws: ClientError.self) { try Endpoint.list(text) } }
  }

  @Test func prefixFromKeyAndSingleKeyRangesEncodeToEtcdsKeyAndRangeEnd() {
    #expect(KeyRange.prefix([1, 2]).bounds == ([1, 2], [1, 3]))
    #expect(KeyRange.prefix([1, 0xFF]).bounds == ([1, 0xFF], [2]))
    #expect(KeyRange.prefix([0xFF, 0xFF]).bounds == ([0xFF, 0xFF], [0]))
    #expect(KeyRange.prefix([]).bounds == ([0], [0]))
    #expect(KeyRange.from([]).bounds == ([0], [0]))
    #expect(KeyRange.from([5]).bounds == ([5], [0]))
    #expect(KeyRange.key([5]).bounds == ([5], []))
  }

  @Test func timeoutsRoundUpToWholeMillisecondsAndSaturateInsteadOfOverflowing() {
    let start = Instant(nanoseconds: 1_000)
    #expect(start + .seconds(1) == Instant(nanoseconds: 1_000_001_000))
    #expect(start + .seconds(Int64.max) == .never)
    #expect(Instant.never.pollTimeout(from: start) == -1)
    #expect(start.pollTimeout(from: start) == 0)
    #expect(Instant(nanoseconds: 1_001).pollTimeout(from: start) == 1)
    #expect((start + .milliseconds(2)).pollTimeout(from: start) == 2)
    #expect((start + .seconds(86_400 * 365)).pollTimeout(from: start) == .max)
    #expect(Duration.seconds(5).frameDeadline == 5_000)
    #expect(Duration.zero.frameDeadline == 1)
    #expect(Duration.seconds(Int64.max).frameDeadline == .max)
  }
}
