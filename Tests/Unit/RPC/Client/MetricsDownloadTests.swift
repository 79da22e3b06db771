// The download of /metrics for `check datascale`.

import Foundation
import NeedletailMessages
import NeedletailTLS
import TestSupport
import Testing

@testable import NeedletailClient

@Suite struct MetricsDownloadTests {
  @Test func theMetricsOfATLSEndpointAreDownloadedOverTLS() throws {
    var options = TLSOptions(.server)
    options.certificate = TLSFile(flag: "--cert-file", path: try Certificates.path("server.pem"))
    options.key = TLSFile(flag: "--key-file", path: try Certificates.path("server.key"))
    let policy = try TLSPolicy(options)
    var configuration = TLSConfiguration()
    configuration.acceptsAnyServer = true
    let folder = try TemporaryDirectory()
    defer { withExtendedLifetime(folder) {} }
    let endpoint = try Endpoint("unixs://" + folder.file("socket"))
      .secured(by: try ClientSecurity(configuration, flags: ("--cacert", "--cert", "--key")))
    let listener = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
    defer { close(listener) }
    let bound = try SocketAddress.resolve(endpoint)[0].withSystemAddress { bind(listener, $0, $1) }
    try #require(bound == 0 && listen(listener, 1) == 0)
    let page = "HTTP/1.1 200 OK\r\n\r\n" + String(repeating: "metric 1\n", count: 20_000)
    Thread.detachNewThread { serve(page, policy, on: listener) }
    #expect(try MetricsDownload.page(of: endpoint, timeout_ms: 30_000) == page)
  }
}

/// Responds to the first request of one TLS connection, and closes it.
private func serve(_ page: String, _ policy: TLSPolicy, on listener: Int32) {
  let socket = Socket(descriptor: accept(listener, nil, nil))
  defer { socket.close() }
  guard let stream = TLSStream(policy, protocols: ["http/1.1"]) else { return }
  let room = UnsafeMutableRawBufferPointer.allocate(byteCount: 16 << 10, alignment: 16)
  let text = UnsafeMutableRawBufferPointer.allocate(byteCount: 64 << 10, alignment: 16)
  var wire = OutBuffer()
  defer {
    room.deallocate()
    text.deallocate()
    wire.free()
  }
  var (isOpen, hasResponded) = (false, false)
  while !hasResponded, let count = try? socket.receive(into: room), count > 0 {
    var taken = 0
    if !isOpen {
      let (used, state) = stream.performHandshake(UnsafeRawBufferPointer(rebasing: room[..<count]), response: &wire)
      if case .failed = state { return }
      if case .open = state { isOpen = true }
      taken = used
    }
    if isOpen, stream.read(UnsafeRawBufferPointer(rebasing: room[taken..<count]), into: text, response: &wire).count > 0
    {
      _ = Array(page.utf8).withUnsafeBytes { stream.write($0, into: &wire) }
      hasResponded = true
    }
    // The socket blocks, so one call sends everything.
    if wire.count > 0 { _ = try? socket.send(wire.bytes) }
    wire.removeAll()
  }
}
