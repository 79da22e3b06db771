// Handlers for the messages of watch streams, from any frontend.
import NeedletailMessages

extension KVServer {
  /// Handles one request of a stream. `revision` is the store revision that the caller sees. Responses arrive as
  /// deliveries for the stream, which also report each request as consumed. If `asker` is anonymous, the hub rejects
  /// requests that need a user.
  package func watch(
    _ body: UnsafeRawBufferPointer, on stream: ResponseStream, revision: UInt64, by asker: WatchCaller
  ) throws(StatusError) {
    let request: WatchRequestView
    do { request = try WatchRequestView(body) } catch { throw malformed("WatchRequest", error) }
    watch.take(request, on: stream, revision: revision, by: asker)
  }

  /// Reports that the stream has closed.
  package func endWatch(_ stream: ResponseStream) { watch.streamEnded(stream) }

  /// Reports that the client of a paused stream has read more.
  package func watchDrained(_ stream: ResponseStream) { watch.streamDrained(stream) }

  /// Reports that a delivery's item was copied to its connection's buffer, or discarded.
  package func delivered(_ item: StreamDelivery.Item) { delivered(eventCount: item.eventCount) }

  /// Reports the events of several items at once.
  package func delivered(eventCount: Int) { watch.delivered(eventCount: eventCount) }
}
