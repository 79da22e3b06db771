// The hub's streams, from their first request until their last watcher is removed.

struct WatchStreamTable {
  private(set) var open: [ObjectIdentifier: WatchStream] = [:]
  /// Closed streams whose watchers are still being removed.
  private(set) var closing: [WatchStream] = []
  /// Streams whose fragmented revision has ended.
  private var unfragmented: [WatchStream] = []

  subscript(responses: ResponseStream) -> WatchStream? { open[ObjectIdentifier(responses)] }

  mutating func add(_ responses: ResponseStream) -> WatchStream {
    assert(self[responses] == nil)
    let stream = WatchStream(responses)
    open[stream.id] = stream
    return stream
  }

  /// Returns nil if the stream is not open.
  mutating func close(_ responses: ResponseStream) -> WatchStream? {
    guard let stream = open.removeValue(forKey: ObjectIdentifier(responses)) else { return nil }
    stream.isClosed = true
    closing.append(stream)
    return stream
  }

  mutating func removeLastClosing() { closing.removeLast() }

  mutating func endFragments(on stream: WatchStream) { unfragmented.append(stream) }

  mutating func takeUnfragmented() -> [WatchStream] {
    defer { unfragmented = [] }
    return unfragmented
  }
}
