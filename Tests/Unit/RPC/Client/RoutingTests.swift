// How the client chooses a member: by health, by preference, and after membership changes.

import FakeServer
import Glibc
import NeedletailClient
import NeedletailMessages
import TestSupport
import Testing

private let put = PutRequest(key: [1], value: [2])
private let get = RangeRequest(.key([1]))

private func member(_ server: FakeServer, isLearner: Bool = false) -> NeedletailMessages.Member {
  var member = NeedletailMessages.Member()
  member.clientURLs = ["no address://", "http://\(server.endpoint)"]
  member.isLearner = isLearner
  return member
}

extension FakeServer {
  fileprivate func count(_ method: NeedletailMessages.Method) -> Int { received.count { $0.method == method } }
}

@Suite final class RoutingTests {
  private let servers: [FakeServer]
  private var options = DispatcherOptions()

  init() throws {
    servers = try (0..<3).map { _ in try FakeServer() }
    options.startIndex = 0
    // Even on a slow machine, the first endpoint responds before the next is tried.
    options.patience = .seconds(20)
    options.checkInterval = .seconds(60)
  }

  deinit { for server in servers { server.stop() } }

  private func makeClient(of count: Int = 3) -> BlockingClient {
    BlockingClient(servers.prefix(count).map(\.endpoint), timeout: .seconds(20), options: options)
  }

  /// Whether six calls are eventually distributed over the servers as in `wanted`.
  private func settles(on wanted: [Int], _ method: NeedletailMessages.Method, _ call: () throws -> Void) throws -> Bool
  {
    try eventually {
      let before = servers.map { $0.count(method) }
      for _ in 0..<6 { try call() }
      return zip(servers, before).map { $0.count(method) - $1 } == wanted
    }
  }

  @Test func requestsAreSpreadEvenlyOverLiveMembers() throws {
    servers[1].stop()
    let client = makeClient()
    #expect(try settles(on: [3, 0, 3], .put) { _ = try client.put(put) })
  }

  @Test func learnersAndLeaderlessMembersAreTriedLast() throws {
    servers[0].onStatus { $0.isLearner = true }
    servers[1].onStatus { $0.leader = 0 }
    let client = makeClient()
    for _ in 0..<6 { _ = try client.put(put) }
    #expect(servers.map { $0.count(.put) } == [0, 0, 6])
    #expect(client.rankedEndpoints().first == servers[2].endpoint)
    servers[2].stop()
    #expect(try settles(on: [0, 6, 0], .range) { _ = try client.range(get) })
  }

  @Test func theClientSendsNoPutToAnEndpointThatAcceptsConnectionsButNeverResponds() throws {
    servers[0].onRequest { _ in .ignore }
    options.patience = .milliseconds(10)
    _ = try makeClient().put(put)
    #expect(servers[0].count(.put) == 0)
  }

  @Test func memberThatRecoversIsUsedAgain() throws {
    options.checkInterval = .milliseconds(20)
    servers[0].onStatus { $0.leader = 0 }
    let client = makeClient()
    #expect(try settles(on: [0, 3, 3], .put) { _ = try client.put(put) })
    servers[0].onStatus { _ in }
    #expect(try settles(on: [2, 2, 2], .put) { _ = try client.put(put) })
  }

  @Test func aRequestRejectedByALearnerIsRetriedOnAnotherMember() throws {
    let rejection = StatusError.notForLearners
    for server in servers[..<2] {
      server.onRequest { $0.method == .status ? .serve : .fail(rejection.code, rejection.message) }
    }
    _ = try makeClient().put(put)
    #expect(servers.map { $0.count(.put) } == [1, 1, 1])
    #expect(throws: ClientError.server(rejection)) { try makeClient(of: 2).put(put) }
    servers[2].withUsers { $0.ask(for: ["ann": "secret"]) }
    let identity = ClientIdentity(Credentials(user: "ann", password: "secret"))
    _ = try BlockingClient(servers.map { $0.endpoint.called(by: identity) }, options: options).put(put)
    #expect(servers[0].count(.authenticate) > 0 && servers[2].count(.put) == 2)
  }

  @Test(arguments: [true, false]) func aWriteThatFailsAsUnavailableIsNotRetriedAndLaterWritesGoElsewhere(
    hasLeader: Bool
  ) throws {
    let error: NeedletailMessages.StatusError = hasLeader ? .timedOut : .noLeader
    servers[0].onRequest { $0.method == .put ? .fail(error.code, error.message) : .serve }
    let client = makeClient(of: 2)
    #expect(throws: ClientError.server(error)) { try client.put(put) }
    for _ in 0..<4 { _ = try client.put(put) }
    #expect(servers.map { $0.count(.put) } == [1, 4, 0])
  }

  @Test(arguments: [true, false]) func readsAndWatchesFailOverFromAPartitionedMemberButWritesDoNot(isSilent: Bool)
    throws
  {
    options.checkInterval = .milliseconds(20)
    options.takesTurns = false
    for server in servers { server.onRequest { $0.method == .status ? .serve : .ignore } }
    let dispatcher = makeClient(of: 2).dispatcher
    func arrives(_ condition: () -> Bool) -> Bool {
      eventually {
        dispatcher.step(until: .now + .milliseconds(5))
        return condition()
      }
    }
    dispatcher.open(StreamCall(.watch, opened: { [[]] }, received: { _ in }, ended: { _ in true }))
    dispatcher.submit(Operation(.put, body: put.encoded(), kind: .write, deadline: .never) { _ in })
    dispatcher.submit(Operation(.range, body: get.encoded(), kind: .read, deadline: .never) { _ in })
    #expect(arrives { servers.contains { $0.count(.range) > 0 } })
    let (first, other) = servers[0].count(.put) > 0 ? (servers[0], servers[1]) : (servers[1], servers[0])
    if isSilent { first.onRequest { _ in .ignore } } else { first.onStatus { $0.leader = 0 } }
    #expect(arrives { other.count(.watch) > 0 && other.count(.range) > 0 })
    #expect(other.count(.put) == 0 && dispatcher.pendingCount == 2)
  }

  @Test func routingOptionsSendRequestsToTheLeaderAndSerializableReadsToTheNearestMember() throws {
    options.routing = Routing(preferLeader: true, nearest: true)
    options.checkInterval = .milliseconds(100)
    for server in servers[..<2] {
      server.onRequest { request in
        if request.method == .status { usleep(30_000) }
        return .serve
      }
    }
    let client = makeClient()
    for leader in [1, 0] {
      for at in servers.indices { servers[at].onStatus { if at != leader { $0.leader = 7 } } }
      let wanted = servers.indices.map { $0 == leader ? 6 : 0 }
      #expect(try settles(on: wanted, .range) { _ = try client.range(get) })
      #expect(try settles(on: wanted, .put) { _ = try client.put(put) })
    }
    var serializable = get
    serializable.serializable = true
    #expect(try settles(on: [0, 0, 6], .range) { _ = try client.range(serializable) })
  }

  @Test func endpointAutoSyncRoutesCallsToTheVotersInTheLatestMemberList() throws {
    options.routing.syncEvery = .zero
    options.checkInterval = .milliseconds(20)
    let client = makeClient(of: 1)
    for (members, wanted) in [
      ([member(servers[0]), member(servers[1]), member(servers[2], isLearner: true)], [3, 3, 0]),
      ([member(servers[2])], [0, 0, 6]), (servers.map { member($0) }, [2, 2, 2]), ([member(servers[1])], [0, 6, 0]),
    ] {
      for server in servers { server.list(members) }
      #expect(try settles(on: wanted, .range) { _ = try client.range(get) })
    }
    servers[1].stop()
    #expect(try settles(on: [6, 0, 0], .range) { _ = try client.range(get) })
  }

  @Test func theClientSendsOnlyStatusCallsToADiscoveredEndpointWithAnotherClusterID() async throws {
    for server in servers { server.list(servers.map { member($0) }) }
    servers[1].onStatus { $0.header.clusterID = 9 }
    let client = try Client(endpoints: [servers[0].endpoint], routing: Routing(syncEvery: .seconds(60)))
    for _ in 0..<20_000 where servers[2].count(.put) < 50 || servers[1].received.isEmpty {
      _ = try await client.put(put)
    }
    #expect(servers[2].count(.put) >= 50)
    #expect(Set(servers[1].received.map(\.method)) == [.status])
  }

  @Test func withoutRoundRobinTheClientKeepsOneEndpointUntilItFails() throws {
    options.takesTurns = false
    options.startIndex = 4
    let client = makeClient()
    for _ in 0..<6 { _ = try client.range(get) }
    #expect(servers.map(\.connectionCount) == [0, 1, 0])
    servers[1].stop()
    #expect(try settles(on: [0, 0, 6], .range) { _ = try client.range(get) })
  }
}
