// Gets that are recognized by their bytes and looked up in a batch receive the same responses as gets that are decoded
// individually.
import Foundation
import NeedletailTransport
import Testing

@Suite(.serialized) struct GetGroupTests {
  /// An unknown field, which sends a request to the general decoder.
  private let unknown: [UInt8] = [15 << 3, 1]

  private func field(_ number: UInt8, _ body: [UInt8]) -> [UInt8] {
    let length = body.count < 128 ? [UInt8(body.count)] : [UInt8(body.count & 0x7F | 0x80), UInt8(body.count >> 7)]
    return [number << 3 | 2] + length + body
  }

  private func key(_ number: Int) -> String { String(repeating: "key\(number)", count: [1, 1, 30, 400][number % 4]) }

  private func filled(_ server: RunningServer) throws -> GRPCSocket {
    let client = try GRPCSocket(server)
    for i in 0..<40 {
      let value = [UInt8](repeating: UInt8(i), count: i % 13 == 7 ? 20_000 : i * 5)
      #expect(try client.call(GRPCPath.put, putBody(key(i), value)).status == .ok)
    }
    return client
  }

  /// Most requests are plain gets. With `odd`, some only resemble one.
  private func gets(_ generator: inout SeededGenerator, odd: Bool) -> [[UInt8]] {
    var ends: [[UInt8]] = [[], [], [0x38, 1], [0x18, 1], [0x18, 1, 0x38, 1]]
    if odd { ends += [[0x40, 1], [0x38, 1, 0x48, 1], [0x20, 2], rangeBody(key(1))] }
    return (0..<Int.random(in: 1...50, using: &generator)).map { _ in
      rangeBody(key(Int.random(in: 0..<50, using: &generator))) + ends[Int.random(in: ends.indices, using: &generator)]
    }
  }

  private func compareStreams(_ server: RunningServer, seed: UInt64) throws {
    var generator = SeededGenerator(seed)
    let single = try filled(server)
    for round in 0..<10 {
      let requests = gets(&generator, odd: round % 2 == 0)
      let client = try GRPCSocket(server)
      try client.socket.send(
        requests.indices.flatMap { client.request(UInt32(2 * $0 + 1), GRPCPath.range, requests[$0]) })
      for (i, request) in requests.enumerated() {
        let (together, alone) = (
          try client.response(UInt32(2 * i + 1)), try single.call(GRPCPath.range, request + unknown)
        )
        #expect(together.status == .ok && together.messages == alone.messages)
      }
    }
  }

  @Test(arguments: seeds(2)) func batchedGetsOfOneConnectionReturnTheSameResponsesAsSingleGets(seed: UInt64) throws {
    let server = try RunningServer(.auto)
    defer { server.stop() }
    try compareStreams(server, seed: seed)
  }

  /// A DeleteRange of one key has the bytes of a get, and is looked up like one.
  @Test(.tags(.long), arguments: NativeFrontendTests.kinds, seeds(1))
  func batchedGetsOfManyConnectionsReturnTheSameResponsesAsSingleGets(
    _ kind: ReactorKind, seed: UInt64
  ) throws {
    var generator = SeededGenerator(seed)
    let server = try RunningServer(kind, reactors: 1)
    defer { server.stop() }
    let single = try filled(server)
    let clients = try (0..<40).map { _ in try GRPCSocket(server) }
    for round in 0..<UInt32(30) {
      let id = 2 * round + 1
      let calls = clients.map { _ in
        Int.random(in: 0..<8, using: &generator) == 0
          ? ("/etcdserverpb.KV/DeleteRange", rangeBody("absent"))
          : (GRPCPath.range, gets(&generator, odd: round % 2 == 0)[0])
      }
      let bytes = zip(clients, calls).map { $0.request(id, $1.0, $1.1) }
      for (client, request) in zip(clients, bytes) { try client.socket.send(request) }
      for (client, (path, body)) in zip(clients, calls) {
        let (together, alone) = (try client.response(id), try single.call(path, body + unknown))
        #expect(together.status == .ok && together.messages == alone.messages)
      }
    }
  }

  @Test(arguments: seeds(1)) func batchedGetsOnAFollowerReturnTheSameResponsesAsSingleGets(seed: UInt64) throws {
    let cluster = try RunningCluster()
    try withExtendedLifetime(cluster) { try compareStreams(cluster.servers[cluster.followers()[0]], seed: seed) }
  }

  @Test(arguments: seeds(2), [30_000, 4 << 20])
  func aTxnOfOnlyGetsHasTheSameResponseWhetherItsKeysAreLookedUpInABatchOrOneByOne(
    seed: UInt64, atOnce: Int
  )
    throws
  {
    var generator = SeededGenerator(seed)
    let server = try RunningServer(.auto) {
      $0.inlineResponseLimit = atOnce
      $0.txnOperationsMax = 40
    }
    defer { server.stop() }
    let client = try filled(server)
    for round in 0..<40 {
      let requests = gets(&generator, odd: round % 4 == 0)
      let body = requests.flatMap { field(2, field(1, $0)) }
      let (quick, general) = (try client.call(GRPCPath.txn, body), try client.call(GRPCPath.txn, body + unknown))
      #expect(
        quick.status == (requests.count > 40 ? StatusCode.invalidArgument : StatusCode.ok)
          && quick.messages == general.messages)
    }
  }

  @Test func onlySerializableReadsSucceedWithoutAQuorum() throws {
    let cluster = try RunningCluster()
    _ = try filled(cluster.servers[0])
    for server in cluster.servers.dropFirst() { server.stop(within_ms: 200) }
    let (strict, loose) = (rangeBody(key(0)), rangeBody(key(0)) + [0x38, 1])
    let txn = field(2, field(1, loose))
    let client = try GRPCSocket(cluster.servers[0])
    let calls = [
      (GRPCPath.range, loose, true), (GRPCPath.range, strict, false), (GRPCPath.range, loose, true),
      (GRPCPath.txn, txn, true), (GRPCPath.txn, txn + unknown, true),
      (GRPCPath.txn, txn + field(2, field(1, strict)), false),
    ]
    try client.socket.send(calls.indices.flatMap { client.request(UInt32(2 * $0 + 1), calls[$0].0, calls[$0].1) })
    for (i, call) in calls.enumerated() where call.2 { #expect(try client.response(UInt32(2 * i + 1)).status == .ok) }
    cluster.servers[0].stop(within_ms: 1_000)
    for (i, call) in calls.enumerated() where !call.2 {
      #expect(try client.response(UInt32(2 * i + 1)).status == .unavailable)
    }
  }
}
