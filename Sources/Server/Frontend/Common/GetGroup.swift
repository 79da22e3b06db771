// Plain gets that arrived together. They are looked up as a group, so that their cache misses overlap. No get waits for
// a group to fill. Each is then served in order like any other call.
import NeedletailBackend
import NeedletailMVCC
import NeedletailServices
import NeedletailTransport

/// A get whose record has been looked up already.
struct FoundGet {
  let key: UnsafeRawBufferPointer
  /// Nil if the key does not exist.
  let record: UnsafeRawBufferPointer?
  let revision: UInt64
  let storedTerm: UInt64

  /// The record, if it is worth sending by reference.
  @inline(__always) var largeRecord: UnsafeRawBufferPointer? {
    guard let record, record.count >= OutputReferences.bytesMin else { return nil }
    return record
  }
}

/// Which gets can be served without waiting for ReadIndex or the disk.
enum ReadyGets {
  case all, serializable, none
}

/// The most keys that the engine looks up at once.
var getGroupLimit: Int { 16 }

/// Holds one group at a time, in memory that a reactor allocates once. Its contents point into the received bytes or
/// the batch's snapshot. `Request` is a trivial value by which a frontend identifies a get.
struct GetGroup<Request> {
  private let requests = UnsafeMutablePointer<Request>.allocate(capacity: getGroupLimit)
  private let keys = UnsafeMutablePointer<UnsafeRawBufferPointer>.allocate(capacity: getGroupLimit)
  private let records = UnsafeMutablePointer<UnsafeRawBufferPointer?>.allocate(capacity: getGroupLimit)
  private(set) var count = 0
  private var revision: UInt64 = 0
  private var storedTerm: UInt64 = 0

  func free() {
    requests.deallocate()
    keys.deallocate()
    records.deallocate()
  }

  subscript(i: Int) -> Request { requests[i] }

  /// Valid after `find`.
  func found(_ i: Int) -> FoundGet {
    FoundGet(key: keys[i], record: records[i], revision: revision, storedTerm: storedTerm)
  }

  mutating func removeAll() { count = 0 }

  /// False if the group is full, `body` is not a plain get, or the get has to wait.
  @inline(__always)
  mutating func add(_ request: Request, _ body: UnsafeRawBufferPointer, _ ready: ReadyGets) -> Bool {
    guard count < getGroupLimit, let get = PlainGet(body) else { return false }
    guard ready == .all || (ready == .serializable && get.isSerializable) else { return false }
    (requests + count).initialize(to: request)
    keys[count] = get.key
    count &+= 1
    return true
  }

  /// Looks up all gets. False if they must be served singly: there is only one, memory is short, a page is not
  /// in memory, or one needs its own error.
  @inline(__always)
  mutating func find(_ calls: inout Calls) -> Bool {
    guard count > 1, !calls.isMemoryShort, calls.disk.policy.groupsGets else { return false }
    // Pin in a separate statement. With `calls.view()` as an argument below, Swift would retain `calls.server`.
    let view = calls.viewForGets()
    (revision, storedTerm) = (view.word(StoreWord.revision), view.word(StoreWord.appliedTerm))
    return calls.server.find(
      view, UnsafeBufferPointer(start: keys, count: count), into: records)
  }
}

extension Calls {
  /// With authentication enabled, even a serializable get may have to wait: see `mustWait`.
  var readyGets: ReadyGets { !disk.policy.groupsGets ? .none : !readsWait ? .all : keepsTokens ? .none : .serializable }

  @inline(__always) fileprivate mutating func viewForGets() -> SnapshotView {
    _slowPath(disk.policy.checksGets) ? readView() : view()
  }

  /// Looks up a get that is in no group. Nil if it is to be served like any other range.
  @inline(__always)
  mutating func find(_ body: UnsafeRawBufferPointer) -> FoundGet? {
    guard let get = PlainGet(body), !isMemoryShort else { return nil }
    let view = viewForGets()
    var record: UnsafeRawBufferPointer?
    guard server.find(view, get.key, into: &record) else { return nil }
    return FoundGet(
      key: get.key, record: record, revision: view.word(StoreWord.revision),
      storedTerm: view.word(StoreWord.appliedTerm))
  }

  /// Like `respond`, but stops before the record's fields and returns them. `Store.getEnd` must follow them.
  mutating func beginResponse(
    _ found: FoundGet, _ record: UnsafeRawBufferPointer, _ body: UnsafeRawBufferPointer,
    _ connection: ConnectionPointer,
    stream: UInt32
  ) throws(StatusError) -> UnsafeRawBufferPointer {
    if isAuthEnabled { try authorizeRange(body, connection, stream: stream) }
    return try server.appendStart(
      found.key, record, revision: found.revision, storedTerm: found.storedTerm, into: &connection.pointee.output)
  }

  /// Like `respond`, for a get that has been looked up already.
  @inline(__always)
  mutating func respond(
    _ found: FoundGet, _ body: UnsafeRawBufferPointer, _ connection: ConnectionPointer, stream: UInt32
  ) throws(StatusError) -> CallOutcome {
    if _slowPath(isAuthEnabled) { try authorizeRange(body, connection, stream: stream) }
    try server.append(
      found.key, found.record, revision: found.revision, storedTerm: found.storedTerm, into: &connection.pointee.output)
    return .responded
  }
}
