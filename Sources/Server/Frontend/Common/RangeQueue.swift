// Decides which large ranges of a reactor run, and in which order the others follow. Connections take turns, and each
// connection's requests keep their order. This file does no I/O.
import NeedletailMessages

enum RangeLimits {
  /// A running range holds a slot, and with it a snapshot and some chunks.
  static var slots: Int { 64 }
  /// In addition, for long scans whose responses may be small.
  static var scanSlots: Int { 32 }
  /// One slow connection must leave slots for others.
  static var slotsPerConnection: Int { 48 }
  /// A waiting request takes one place, and another for each KiB that it holds.
  static var places: Int { 16_384 }
  static var placesPerConnection: Int { 1_024 }
}

package struct RangeTimeouts: Sendable {
  /// A request that has waited this long for a slot is rejected.
  package var wait_ms: UInt64 = 300_000
  /// While requests wait, a response that its client does not read for this long loses its slot.
  package var unread_ms: UInt64 = 2_000
  /// The interval between checks for expired requests and unread responses.
  package var check_ms: UInt64 = 200

  package init() {}
}

/// Why a range is not served at once.
enum RangeKind {
  case large
  /// It scans many records, as a count or a page at a past revision may.
  case scan
}

/// The connection of a request.
struct RangeClient: Hashable {
  let id: UInt32
  /// The protocol can interleave responses.
  let isMultiplexed: Bool

  fileprivate var slotsMax: Int { isMultiplexed ? RangeLimits.slotsPerConnection : 1 }
}

struct RangeQueue<Request: AnyObject> {
  private struct Line {
    var waiting: [(request: Request, places: Int)] = []
    var places = 0
    var slots = 0
    var isInTurns = false
  }

  private var lines: [RangeClient: Line] = [:]
  /// The connections that have a waiting request and may take another slot. The first is served next.
  private var turns: [RangeClient] = []
  private var places = 0
  private(set) var running: [Request] = []
  /// The running requests that hold a scan slot.
  private var scans: Set<ObjectIdentifier> = []

  var isEmpty: Bool { lines.isEmpty }
  var hasNext: Bool { !turns.isEmpty && running.count - scans.count < RangeLimits.slots }
  var waiting: [Request] { lines.keys.flatMap(waiting(of:)) }

  func waiting(of client: RangeClient) -> [Request] { lines[client]?.waiting.map(\.request) ?? [] }

  /// Whether a new request may run without waiting.
  func hasSlot(for client: RangeClient, _ kind: RangeKind = .large) -> Bool {
    if kind == .scan, hasScanSlot(for: client) { return true }
    return turns.isEmpty && running.count - scans.count < RangeLimits.slots
      && lines[client]?.slots ?? 0 < client.slotsMax
  }

  private func hasScanSlot(for client: RangeClient) -> Bool {
    scans.count < RangeLimits.scanSlots && (client.isMultiplexed || lines[client]?.slots ?? 0 == 0)
  }

  /// Whether a waiting request would run if the client lost a slot. A connection that is not multiplexed is closed
  /// then, so its own requests would not.
  func wantsSlot(of client: RangeClient) -> Bool {
    !turns.isEmpty || (client.isMultiplexed && lines[client]?.waiting.isEmpty == false)
  }

  mutating func run(_ request: Request, of client: RangeClient, _ kind: RangeKind = .large) {
    assert(hasSlot(for: client, kind))
    if kind == .scan, hasScanSlot(for: client) { scans.insert(ObjectIdentifier(request)) }
    running.append(request)
    change(client) { $0.slots += 1 }
  }

  mutating func add(_ request: Request, of client: RangeClient, bytes: Int) throws(StatusError) {
    guard places < RangeLimits.places, lines[client]?.places ?? 0 < RangeLimits.placesPerConnection else {
      throw .tooManyLargeRanges
    }
    let needed = 1 + bytes >> 10
    change(client) {
      $0.waiting.append((request, needed))
      $0.places += needed
    }
  }

  /// Gives a free slot to the request whose turn it is.
  mutating func next() -> Request? {
    guard hasNext, let first = lines[turns[0]]?.waiting.first else { return nil }
    running.append(first.request)
    change(turns.removeFirst()) {
      $0.places -= $0.waiting.removeFirst().places
      $0.slots += 1
      $0.isInTurns = false
    }
    return first.request
  }

  /// Frees the request's slot or places, if it has any.
  mutating func remove(_ request: Request, of client: RangeClient) {
    if let at = running.firstIndex(where: { $0 === request }) {
      running.remove(at: at)
      scans.remove(ObjectIdentifier(request))
      change(client) { $0.slots -= 1 }
    } else if let at = lines[client]?.waiting.firstIndex(where: { $0.request === request }) {
      change(client) { $0.places -= $0.waiting.remove(at: at).places }
    }
  }

  /// Edits a connection's line, and updates what depends on it.
  private mutating func change(_ client: RangeClient, _ edit: (inout Line) -> Void) {
    var line = lines.removeValue(forKey: client) ?? Line()
    places -= line.places
    edit(&line)
    places += line.places
    let wantsTurn = !line.waiting.isEmpty && line.slots < client.slotsMax
    if wantsTurn, !line.isInTurns { turns.append(client) }
    if !wantsTurn, line.isInTurns, let at = turns.firstIndex(of: client) { turns.remove(at: at) }
    line.isInTurns = wantsTurn
    if line.slots > 0 || !line.waiting.isEmpty { lines[client] = line }
    assert(!lines.isEmpty || (places == 0 && turns.isEmpty && running.isEmpty))
  }
}
