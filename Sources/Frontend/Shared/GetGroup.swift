// Plain gets that have come together. They are looked up together, so that their cache misses overlap; nobody waits for further
// requests to come. Each is then answered in its place like any other call.
import NeedletailBackend
import NeedletailMVCC
import NeedletailServices
import NeedletailTransport

/// A get whose record has been looked up already.
struct FoundGet {
  let key: UnsafeRawBufferPointer
  /// Nil: there is no such key.
  let record: UnsafeRawBufferPointer?
  let revision: UInt64

  /// The record, if it is worth sending by reference.
  @inline(__always) var largeRecord: UnsafeRawBufferPointer? {
    guard let record, record.count >= OutputReferences.bytesMin else { return nil }
    return record
  }
}

/// Which gets can be answered without word from the leader.
enum ReadyGets {
  case all, serializable, none
}

/// As many as the engine looks up at once.
var getGroupLimit: Int { 16 }

/// One group at a time, in memory that a reactor allocates once. Everything in it points into the received bytes, or into the
/// batch's snapshot. `Request`, which is trivial, is what a frontend knows a get by.
struct GetGroup<Request> {
  private let requests = UnsafeMutablePointer<Request>.allocate(capacity: getGroupLimit)
  private let keys = UnsafeMutablePointer<UnsafeRawBufferPointer>.allocate(capacity: getGroupLimit)
  private let records = UnsafeMutablePointer<UnsafeRawBufferPointer?>.allocate(capacity: getGroupLimit)
  private(set) var count = 0
  private var revision: UInt64 = 0

  func free() {
    requests.deallocate()
    keys.deallocate()
    records.deallocate()
  }

  subscript(i: Int) -> Request { requests[i] }

  /// After `find`.
  func found(_ i: Int) -> FoundGet { FoundGet(key: keys[i], record: records[i], revision: revision) }

  mutating func removeAll() { count = 0 }

  /// False where the group is full, `body` is no plain get, or it has to wait for word from the leader.
  @inline(__always)
  mutating func add(_ request: Request, _ body: UnsafeRawBufferPointer, _ ready: ReadyGets) -> Bool {
    guard count < getGroupLimit, let get = PlainGet(body) else { return false }
    guard ready == .all || (ready == .serializable && get.isSerializable) else { return false }
    (requests + count).initialize(to: request)
    keys[count] = get.key
    count &+= 1
    return true
  }

  /// False where each is for the way of a single get: it is alone, memory is short, or one needs an error of its own.
  @inline(__always)
  mutating func find(_ calls: inout Calls) -> Bool {
    guard count > 1, !calls.isMemoryShort, !calls.disk.isOn else { return false }
    // First by itself: an argument before it would be retained.
    let view = calls.view()
    revision = view.word(StoreWord.revision)
    return calls.server.find(
      view, UnsafeBufferPointer(start: keys, count: count), into: records, readsAhead: calls.disk.readsAhead)
  }
}

extension Calls {
  /// Where users are asked for, any may have to wait: see `mustWait`.
  var readyGets: ReadyGets { disk.isOn ? .none : !readsWait ? .all : keepsTokens ? .none : .serializable }

  /// Looks up a get that is in no group. Nil if it is to be served like any other range.
  @inline(__always)
  mutating func find(_ body: UnsafeRawBufferPointer) -> FoundGet? {
    guard let get = PlainGet(body), !isMemoryShort else { return nil }
    let view = view()
    var record: UnsafeRawBufferPointer?
    guard server.find(view, get.key, into: &record) else { return nil }
    return FoundGet(key: get.key, record: record, revision: view.word(StoreWord.revision))
  }

  /// As `answer`, up to the record's fields, which it returns. `Store.getEnd` follows them.
  mutating func beginAnswer(
    _ found: FoundGet, _ record: UnsafeRawBufferPointer, _ body: UnsafeRawBufferPointer,
    _ connection: ConnectionPointer,
    stream: UInt32
  ) throws(StatusError) -> UnsafeRawBufferPointer {
    if asksForUsers { try judgeRange(body, connection, stream: stream) }
    return try server.appendStart(found.key, record, revision: found.revision, into: &connection.pointee.output)
  }

  /// As `answer`, for a get of a group.
  @inline(__always)
  mutating func answer(
    _ found: FoundGet, _ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer, stream: UInt32
  ) throws(StatusError) -> CallOutcome {
    if _slowPath(asksForUsers) { try judgeRange(body, connection, stream: stream) }
    try server.append(found.key, found.record, revision: found.revision, into: &connection.pointee.output)
    return .answered
  }
}
