// When a stop reaches its deadline, every pending call gets an error that gives the reason.
import Foundation
import NeedletailTransport
import NeedletailWAL
import Testing

@Suite struct StopTests {
  @Test(arguments: reactorKinds) func callsPendingAtTheShutdownDeadlineFailAsUnavailable(_ kind: ReactorKind) throws {
    let fault = FaultSwitch()
    let server = try RunningServer(kind, reactors: 1) { options in
      let (path, log) = (options.dataDirectory + "/member/wal", options.log)
      options.makeLogDevice = { () throws(WALError) in
        FaultyDevice(try FileLogDevice(directory: path, options: log), fault)
      }
    }
    fault.set(.stuck)
    let web = try PlainSocket(server.port)
    let body = #"{"key":"YQ=="}"#
    try web.send("POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)")
    let grpc = try GRPCSocket(server)
    let put = try grpc.open("/etcdserverpb.KV/Put", putBody("b", [1]))
    // The get's response shows that the only reactor has received the earlier requests.
    let get = try grpc.open("/etcdserverpb.KV/Range", rangeBody("b"))
    while grpc.responses[get]?.isEnded != true { _ = try #require(try grpc.step()) }

    let stopping = Thread { server.stop(within_ms: 300) }
    stopping.start()
    while try grpc.step() != nil {}
    #expect(grpc.responses[put]?.status == .unavailable && grpc.responses[put]?.text == "etcdserver: server stopped")
    var response: [UInt8] = []
    while let more = try? web.receive(atMost: 4096), !more.isEmpty { response += more }
    let text = String(decoding: response, as: UTF8.self)
    #expect(text.hasPrefix("HTTP/1.1 503 ") && text.contains("\r\nConnection: close\r\n"), "\(text)")
    #expect(text.hasSuffix(#""message":"etcdserver: server stopped","code":14}"#), "\(text)")
    // The node waits for its log.
    fault.set(.working)
    server.stop()
  }
}
