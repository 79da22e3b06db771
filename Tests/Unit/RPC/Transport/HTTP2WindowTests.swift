// The growth of a session's receive windows, with a client that obeys them and hears the server a round trip late.
import TestSupport
import Testing

@testable import NeedletailTransport

private final class DistantClient {
  private struct Upload {
    let id: UInt32
    var rest: ArraySlice<UInt8>
    /// The stream's window, less the initial one.
    var credit = 0
  }

  private final class Tally { var (served, rejected) = (0, 0) }

  let budget: MemoryBudget
  let rig: HTTP2Rig
  private let tally = Tally()
  private var uploads: [Upload] = []
  private var lastID: UInt32 = 1
  private(set) var (window, streamWindow) = (65_535, 65_535)
  var acknowledges = true
  var trip_ms: UInt64 = 100
  /// The most that the session has buffered beyond its reservations.
  private(set) var mostUnadmitted = 0

  init(budgetBytes: Int = 256 << 20) throws {
    budget = MemoryBudget(bytesMax: budgetBytes)
    rig = try HTTP2Rig(budget: budget) { [tally] session, stream in
      if case .message = session.message(stream) { tally.served += 1 } else { tally.rejected += 1 }
      session.end(stream, 0, "")
    }
    rig.receive(HTTP2Frame.preface + HTTP2Frame(kind: HTTP2Frame.Kind.settings).bytes)
    hear()
  }

  var windows: HTTP2Windows { rig.session.state.pointee.windows }
  var rejected: Int { tally.rejected }

  func begin(_ sizes: [Int]) {
    let fields = [
      (":method", "POST"), (":scheme", "http"), (":path", HTTP2Rig.unary), ("content-type", "application/grpc"),
    ]
    for size in sizes {
      lastID += 2
      let block = fields.flatMap { literal($0.0, $0.1) }
      rig.receive(HTTP2Frame(kind: HTTP2Frame.Kind.headers, flags: 4, stream: lastID, payload: block).bytes)
      uploads.append(
        Upload(id: lastID, rest: ([0] + bigEndian(UInt32(size)) + [UInt8](repeating: 1, count: size))[...]))
    }
  }

  /// Sends a frame on each stream in turn, as far as the windows allow.
  func send() {
    var hasSent = true
    while exchange(&hasSent, with: false) {
      for i in uploads.indices {
        let count = min(16_384, uploads[i].rest.count, window, streamWindow + uploads[i].credit)
        guard count > 0 else { continue }
        let payload = Array(uploads[i].rest.prefix(count))
        uploads[i].rest = uploads[i].rest.dropFirst(count)
        (window, uploads[i].credit, hasSent) = (window - count, uploads[i].credit - count, true)
        let flags: UInt8 = uploads[i].rest.isEmpty ? 1 : 0
        rig.receive(HTTP2Frame(kind: HTTP2Frame.Kind.data, flags: flags, stream: uploads[i].id, payload: payload).bytes)
        if rig.session.hasLargeMessagesWaiting { rig.session.admitLargeMessages() }
        let state = rig.session.state
        mostUnadmitted = max(mostUnadmitted, state.pointee.waitingBytes - state.pointee.admission.reservedBytes)
      }
      uploads.removeAll(where: \.rest.isEmpty)
    }
  }

  func hear(after_ms: UInt64 = 100) {
    rig.pool.pointee.now_ns += after_ms * 1_000_000
    rig.session.checkTimeouts()
    for frame in frames(rig.takeOutput()) {
      func number(at: Int) -> Int { frame.payload[at..<at + 4].reduce(0) { $0 << 8 | Int($1) } }
      switch frame.kind {
      case HTTP2Frame.Kind.settings where frame.flags == 0:
        for at in stride(from: 0, to: frame.payload.count, by: 6) where frame.payload[at + 1] == 4 {
          streamWindow = number(at: at + 2)
        }
        if acknowledges { rig.receive(HTTP2Frame(kind: HTTP2Frame.Kind.settings, flags: 1).bytes) }
      case HTTP2Frame.Kind.window where frame.stream == 0: window += number(at: 0)
      case HTTP2Frame.Kind.window:
        if let i = uploads.firstIndex(where: { $0.id == frame.stream }) { uploads[i].credit += number(at: 0) }
      case HTTP2Frame.Kind.reset, HTTP2Frame.Kind.goAway: tally.rejected += 1
      default: break
      }
    }
  }

  /// Returns the round trips until all requests are served.
  @discardableResult
  func put(_ sizes: [Int], eachTrip: () -> Void = {}) throws -> Int {
    let goal = tally.served + sizes.count
    begin(sizes)
    var trips = 0
    while tally.served < goal, rejected == 0, trips < 1_000 {
      send()
      eachTrip()
      hear(after_ms: trip_ms)
      trips += 1
    }
    try #require(tally.served == goal && rejected == 0)
    return trips
  }
}

@Suite struct HTTP2WindowTests {
  @Test(arguments: [65_532, 100_000, 1_000_000]) func onlyTheFirstLargeRequestWaitsForAWindow(size: Int) throws {
    let client = try DistantClient()
    #expect(client.window == 1 << 20 && client.streamWindow == 64 << 10 && client.rig.session.bytesInMemory == 0)
    #expect(try (0..<8).map { _ in try client.put([size]) } == [2, 1, 1, 1, 1, 1, 1, 1])
    #expect(client.rig.session.bytesInMemory == 2 * client.windows.connection)
  }

  @Test(arguments: [(200, 20_000), (40, 100_000)], [100, 400] as [UInt64])
  func theConnectionsWindowGrowsToHoldABurst(burst: (count: Int, size: Int), trip_ms: UInt64) throws {
    let (client, (count, size)) = (try DistantClient(), burst)
    client.trip_ms = trip_ms
    let trips = try (0..<5).map { _ in try client.put(Array(repeating: size, count: count)) }
    #expect(trips[0] > 1 && trips[4] == 1)
    #expect((client.windows.chargedBytes == 0) == (size < 65_000), "only large stream windows cost memory")
  }

  @Test func theChargeEndsOnlyWhenTheClientAcknowledgesTheSmallerWindows() throws {
    let client = try DistantClient()
    try client.put([100_000])
    client.budget.add(200 << 20)
    client.acknowledges = false
    client.hear()
    #expect(client.streamWindow == 64 << 10 && client.rig.session.bytesInMemory == 2 << 20)
    client.rig.receive(HTTP2Frame(kind: HTTP2Frame.Kind.settings, flags: 1).bytes)
    #expect(client.rig.session.bytesInMemory == 0)
    client.hear(after_ms: 5_000)
    #expect(try [client.put([100_000]), client.put([100_000])] == [2, 2], "the budget has no room")
  }

  @Test func requestsThatWereSentUnderLargeWindowsAreServedWhenTheBudgetIsExhausted() throws {
    let client = try DistantClient()
    try client.put([100_000])
    client.budget.add(256 << 20)
    #expect(try client.put([200_000, 200_000]) == 1)
  }

  @Test func theWindowsOfAnIdleConnectionShrink() throws {
    let client = try DistantClient()
    try client.put([1_000_000])
    client.hear(after_ms: 59_000)
    #expect(client.windows.hasGrown)
    client.hear(after_ms: 1_000)
    #expect(!client.windows.hasGrown && client.streamWindow == 64 << 10)
  }

  /// Other clients take and release memory meanwhile.
  @Test(arguments: seeds(6)) func everyRequestCompletesAndLargeWindowsAddAtMostTheirCharge(seed: UInt64) throws {
    var random = SeededGenerator(seed)
    let budgetBytes = random.pick([16 << 20, 64 << 20])
    let client = try DistantClient(budgetBytes: budgetBytes)
    let streams = 40
    for _ in 0..<8 {
      let sizes = (0...random.below(streams)).map { _ in random.below(random.pick([70_000, 300_000, 1_500_000])) }
      try client.put(sizes) {
        guard random.chance(20) else { return }
        client.budget.add((client.budget.held == 0 ? 1 : -1) * (budgetBytes / 8 * 5))
      }
      client.hear(after_ms: random.pick([0, 2_000]))
    }
    #expect(client.mostUnadmitted <= streams * 65_536 + 2 * max(1 << 20, budgetBytes / 32))
  }
}
