// Messages of watch streams, whichever frontend they came from.
import NeedletailMessages

extension KVServer {
  /// Takes a message of a stream. `revision` is the store's as the caller sees it. Answers come as deliveries for the
  /// stream, and each message is counted there as taken. `asker` may be nobody: then the hub refuses what needs a user.
  package func watch(
    _ body: UnsafeRawBufferPointer, on stream: ResponseStream, revision: UInt64, by asker: WatchAsker
  ) throws(StatusError) {
    let request: WatchRequestView
    do { request = try WatchRequestView(body) } catch { throw malformed("WatchRequest", error) }
    watch.take(request, on: stream, revision: revision, by: asker)
  }

  /// The stream is over: nothing more is wanted.
  package func endWatch(_ stream: ResponseStream) { watch.streamEnded(stream) }

  /// The stream's client has taken what the server waited for.
  package func watchDrained(_ stream: ResponseStream) { watch.streamDrained(stream) }

  /// A delivery's item is in its connection's buffer, or will never be.
  package func delivered(_ item: StreamDelivery.Item) { delivered(eventCount: item.eventCount) }

  /// The same for the events of several items.
  package func delivered(eventCount: Int) {
    if eventCount > 0 { watch.figures.pendingEvents.wrappingSubtract(eventCount, ordering: .relaxed) }
  }
}
