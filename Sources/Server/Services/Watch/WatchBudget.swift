// The budget of bytes in flight that all watch streams share.

struct WatchBudget {
  private let allStreamsBytes: Int
  private let streamBytes: Int
  private let reducedStreamBytes: Int
  /// The bytes in flight on all streams. An upper bound: see `recount`.
  private(set) var outstandingBytes = 0
  private var counted_ns: UInt64 = 0
  /// Streams that are paused because their next message exceeds the shared budget, although their clients keep up.
  private var waiters: [WatchStream] = []

  init(_ options: WatchOptions) {
    allStreamsBytes = options.allStreamsBytes
    streamBytes = options.streamBytes
    reducedStreamBytes = options.reducedStreamBytes
  }

  var isExhausted: Bool { outstandingBytes >= allStreamsBytes }
  var hasWaiters: Bool { !waiters.isEmpty }

  /// The bytes that one stream may have in flight.
  var perStream: Int { isExhausted ? reducedStreamBytes : streamBytes }

  func hasRoom(for size: Int) -> Bool {
    !isExhausted || size <= reducedStreamBytes || outstandingBytes + size <= allStreamsBytes / 4 * 5
  }

  mutating func charge(_ size: Int, to stream: WatchStream) {
    assert(size >= 0)
    stream.postedBytes += size
    outstandingBytes += size
  }

  /// Recomputes `outstandingBytes`. Sends are added to it at once, but clients' reads are subtracted only here, when
  /// the total appears to exceed the budget.
  mutating func recount(_ streams: some Collection<WatchStream>, now_ns: UInt64) {
    guard now_ns - counted_ns > max(10_000_000, UInt64(streams.count) * 100) else { return }
    counted_ns = now_ns
    outstandingBytes = streams.reduce(0) { $0 + $1.outstandingBytes }
  }

  mutating func addWaiter(_ stream: WatchStream) {
    if !stream.waitsForSharedBudget { waiters.append(stream) }
    stream.waitsForSharedBudget = true
  }

  /// Returns the waiting streams once the budget has capacity, and none before.
  mutating func takeWaiters() -> [WatchStream] {
    guard !isExhausted else { return [] }
    for stream in waiters { stream.waitsForSharedBudget = false }
    defer { waiters = [] }
    return waiters
  }
}
