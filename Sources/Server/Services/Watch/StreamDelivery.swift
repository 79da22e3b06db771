// A batch of messages from one thread for the streams of one reactor. It holds the messages' leading fields ("heads")
// concatenated, and their events by reference. The reactor copies each message once, from the shared run into the
// connection's buffer, in its frontend's framing.
import NeedletailMessages

/// Sendable: one thread fills it and then hands it to a reactor, which only reads it.
package final class StreamDelivery: @unchecked Sendable {
  package struct Item {
    package let stream: ResponseStream
    /// The number of the stream's requests consumed since the last item.
    package var requestsConsumed: Int32
    /// Whether the item carries a message: its head, followed by its events.
    package var hasMessage: Bool
    /// If set, the stream ends with this code, and the message is the error text.
    package let endCode: StatusCode?
    fileprivate var headStart: Int
    fileprivate var headCount: Int
    fileprivate var run: EventRun?
    fileprivate var from: Int
    fileprivate var to: Int
    package let eventCount: Int
    /// The message's charge against the stream's budget.
    package var byteCount: Int { headCount + to - from + StreamDelivery.framing }
  }

  /// The approximate framing overhead of a message, in bytes.
  static let framing = 16

  package private(set) var items: [Item] = []
  /// Streams whose clients have stopped reading. Only the reactor knows their addresses.
  package internal(set) var unreadStreams: [ReplyAddress] = []
  private var heads = OutBuffer()

  init() {}

  /// An empty delivery, which only makes a reactor recheck what it waits for.
  package static var wakeUp: StreamDelivery { StreamDelivery() }

  deinit { heads.free() }

  /// Adds a message. `head` appends its leading fields, and the bytes [from, to) of `run` follow as its events. Returns
  /// the message's charge against the stream's budget.
  func add(
    _ stream: ResponseStream, run: EventRun? = nil, from: Int = 0, to: Int = 0, events: Int = 0,
    _ head: (inout OutBuffer) -> Void
  ) -> Int {
    let start = heads.count
    head(&heads)
    let item = Item(
      stream: stream, requestsConsumed: 0, hasMessage: true, endCode: nil, headStart: start,
      headCount: heads.count - start, run: run, from: from, to: to, eventCount: events)
    items.append(item)
    return item.byteCount
  }

  func addConsumed(_ stream: ResponseStream, requests: Int32) {
    items.append(
      Item(
        stream: stream, requestsConsumed: requests, hasMessage: false, endCode: nil, headStart: 0, headCount: 0,
        run: nil, from: 0, to: 0, eventCount: 0))
  }

  /// Ends the stream with an error.
  func addEnd(_ stream: ResponseStream, _ code: StatusCode, _ text: String) {
    let start = heads.count
    heads.append(text)
    items.append(
      Item(
        stream: stream, requestsConsumed: 0, hasMessage: true, endCode: code, headStart: start,
        headCount: heads.count - start, run: nil, from: 0, to: 0, eventCount: 0))
  }

  /// Appends the item's message.
  package func append(_ item: Item, to out: inout OutBuffer) {
    out.append(UnsafeRawBufferPointer(rebasing: heads.bytes[item.headStart..<(item.headStart + item.headCount)]))
    if let run = item.run { out.append(UnsafeRawBufferPointer(rebasing: run.bytes[item.from..<item.to])) }
  }
}
