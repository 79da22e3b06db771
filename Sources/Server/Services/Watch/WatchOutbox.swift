// Collects what a turn of the hub sends: responses and counts of consumed requests, in one delivery per reactor.

struct WatchOutbox {
  private let sink: any ReplySink
  private var deliveries: [UInt16: StreamDelivery] = [:]
  /// Streams with consumed requests that have not been reported.
  private var unreported: [WatchStream] = []

  init(_ sink: any ReplySink) { self.sink = sink }

  /// The delivery that the stream's reactor receives at the end of the turn.
  mutating func delivery(for stream: WatchStream) -> StreamDelivery {
    let reactor = stream.responses.address.reactor
    if let open = deliveries[reactor] {
      // In a long turn, the first responses must not wait for the last.
      if open.items.count < 4096 { return open }
      sink.deliver(open, to: reactor)
    }
    let made = StreamDelivery()
    deliveries[reactor] = made
    return made
  }

  mutating func countRequest(on stream: WatchStream) {
    if stream.requestsConsumed == 0 { unreported.append(stream) }
    stream.requestsConsumed += 1
  }

  /// Backpressure: while a stream holds `heldMax` responses, its requests are not reported as consumed.
  mutating func reportConsumedRequests(heldMax: Int) {
    for stream in unreported where stream.held.count < heldMax || stream.isClosed {
      assert(stream.requestsConsumed > 0)
      delivery(for: stream).addConsumed(stream.responses, requests: stream.requestsConsumed)
      stream.requestsConsumed = 0
    }
    unreported.removeAll { $0.requestsConsumed == 0 }
  }

  mutating func flush() {
    guard !deliveries.isEmpty else { return }
    for (reactor, delivery) in deliveries { sink.deliver(delivery, to: reactor) }
    deliveries.removeAll(keepingCapacity: true)
  }
}
