// A group of gets that is looked up ahead of its turn, and whose results are then taken in order.

struct GetCursor<Request: Equatable> {
  private var group = GetGroup<Request>()
  /// The index of the next get to serve.
  private var next = 0

  func free() { group.free() }

  var isEmpty: Bool { next == group.count }

  mutating func removeAll() {
    group.removeAll()
    next = 0
  }

  /// See `GetGroup.add`.
  @inline(__always)
  mutating func add(_ request: Request, _ body: UnsafeRawBufferPointer, _ ready: ReadyGets) -> Bool {
    assert(next == 0)
    return group.add(request, body, ready)
  }

  /// Looks up the added gets, or drops them if they must be served singly.
  @inline(__always)
  mutating func lookUp(_ calls: inout Calls) { if !group.find(&calls) { removeAll() } }

  /// The result for the request, if it is next.
  @inline(__always)
  mutating func take(_ request: Request) -> FoundGet? {
    guard !isEmpty, group[next] == request else { return nil }
    next &+= 1
    return group.found(next &- 1)
  }

  /// The next result for the request, if it has one. The results before it are dropped.
  @inline(__always)
  mutating func skip(to request: Request) -> FoundGet? {
    guard let i = (next..<group.count).first(where: { group[$0] == request }) else { return nil }
    next = i + 1
    return group.found(i)
  }
}
