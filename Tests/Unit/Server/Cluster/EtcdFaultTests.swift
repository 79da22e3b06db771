// Regression tests for bugs of etcd clusters. Each comment gives etcd's issue number.
import Foundation
import NeedletailClient
import NeedletailMessages
import NeedletailServer
import Testing

@Suite(.serialized) struct EtcdFaultTests {
  private func put(_ key: String, _ value: Int) -> PutRequest {
    PutRequest(key: Array(key.utf8), value: Array("\(value)".utf8))
  }

  /// Each member's hash of the store at one revision.
  private func hashes(_ clients: [BlockingClient], at revision: Int64) throws -> Set<[UInt32]> {
    var found: Set<[UInt32]> = []
    for client in clients {
      _ = try client.range(RangeRequest(.key([0])))
      let body = try client.callAll(.hashKV, HashKVRequest(revision).encoded())[0].result.get()
      let response = try body.withUnsafeBytes { try HashResponse($0) }
      found.insert([response.hash, UInt32(truncatingIfNeeded: response.compactRevision)])
    }
    return found
  }

  /// 18667: a transaction that wrote and read a compacted revision crashed members or made them diverge.
  @Test func aTransactionThatReadsACompactedRevisionFailsOnEveryMember() throws {
    let cluster = try RunningCluster()
    let clients = try cluster.servers.indices.map { try cluster.client($0) }
    var last: Int64 = 0
    for value in 0..<20 { last = try clients[value % 3].put(put("a", value)).header.revision }
    _ = try clients[0].compact(last - 2, physical: false)
    var old = RangeRequest(.key(Array("a".utf8)))
    old.revision = 3
    let txn = TxnRequest(if: [], then: [.put(put("b", 1)), .range(old)], else: [])
    for client in clients { #expect(throws: ClientError.server(.compacted)) { try client.txn(txn) } }
    last = try clients[1].put(put("a", 100)).header.revision
    for client in clients {
      #expect(try client.range(RangeRequest(.key(Array("b".utf8)))).kvs.isEmpty, "nothing of it is done")
    }
    #expect(try hashes(clients, at: last).count == 1)
  }

  /// 15220, 20221: a follower sent a progress notification for a revision before that revision's events.
  @Test func aFollowersProgressNotificationNeverPrecedesItsEvents() throws {
    let cluster = try RunningCluster()
    let writer = try cluster.client(cluster.leader())
    let reader = try cluster.client(cluster.followers()[0])
    var told: Int64 = 0
    var (responses, events, early) = (0, 0, 0)
    let session = WatchSession(reader.dispatcher)
    var request = WatchRequest(.prefix(Array("w".utf8)))
    request.progressNotify = true
    let watch = session.watch(request) { response in
      responses += 1
      events += response.events.count
      early += response.events.count { $0.kv.modRevision <= told }
      if response.events.isEmpty { told = max(told, response.header.revision) }
    } ended: { error in
      Issue.record("the watch ended: \(error)")
    }
    while responses == 0 { reader.dispatcher.step(until: .now + .milliseconds(10)) }
    for value in 0..<500 {
      _ = try writer.put(put("w\(value % 7)", value))
      session.requestProgress()
      reader.dispatcher.step(until: .now)
    }
    let end = Date() + 20
    while events < 500, Date() < end { reader.dispatcher.step(until: .now + .milliseconds(10)) }
    #expect(events == 500 && early == 0 && responses > 100)
    session.cancel(watch)
  }

  /// 17780, 18089: a member that stopped during a compaction restarted with a different history.
  @Test func aRestartDuringACompactionPreservesTheCurrentRevision() throws {
    let directory = try TemporaryDirectory()
    let node = try RunningNode(directory.path)
    for value in 0..<300 { _ = try node.put(Array("k\(value % 10)".utf8), [UInt8(value % 256)]) }
    let before = try node.range(Array("k0".utf8)).header.revision
    let body = CompactionRequest(before - 5, false).encoded()
    try RunningNode.call(body) { (body) throws(StatusError) in
      try node.node.server.compact(body, reply: node.sink.address())
    }
    node.node.stop()
    let again = try RunningNode(directory.path)
    defer { again.node.stop() }
    #expect(try again.range(Array("k0".utf8)).header.revision == before)
    #expect(try again.put(Array("k0".utf8), [1]).header.revision == before + 1)
  }
}
