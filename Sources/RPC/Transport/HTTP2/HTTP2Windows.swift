// The receive windows of a connection. They grow for a client that sends much, because each window that it uses up costs
// it a round trip.
//
// The connection's window limits only the bytes in transit, so it grows at no cost. A large stream window lets requests
// bypass admission, on any number of streams. The connection's window bounds what that can cost: a client sees the
// smaller SETTINGS before any later WINDOW_UPDATE, so it sends at most one more window under the large ones. The streams'
// windows therefore stay large only while at most one connection window is buffered, and twice that window is charged to
// the memory budget, from before the larger SETTINGS until the client acknowledges the smaller.

struct HTTP2Windows {
  /// The session's memory at one moment.
  struct Usage {
    /// The unserved requests, including the rest of the frame that is being read.
    var waitingBytes: Int
    /// The memory of all clients, including this session's charge.
    var allBytes: Int
    var bytesMax: Int
    var now_ms: UInt64

    /// Below `HTTP2Session.admit`'s limit, so that large windows give way before a stream is rejected.
    fileprivate var isShort: Bool { allBytes > bytesMax / 2 }
  }

  /// The frames to send, in this order.
  struct Change: Equatable {
    var streamWindow: Int?
    var increment = 0
  }

  /// A client that uses a quarter of the connection's window within this time needs a larger one.
  private static var burst_ms: UInt64 { 250 }
  /// After the streams' windows have shrunk, they stay small for this long.
  private static var rest_ms: UInt64 { 1_000 }

  private let initial: (connection: Int, stream: Int)
  private(set) var connection: Int
  /// The part of the connection's window that the client has used. Negative after the window has shrunk.
  var receivedBytes = 0
  /// The stream window of the last SETTINGS.
  private(set) var advertised: Int
  /// The largest stream window that the client may still assume.
  private(set) var streamLimit: Int
  private var unacknowledged = 0
  /// The client has acknowledged the first SETTINGS.
  private(set) var isAcknowledged = false
  private(set) var chargedBytes = 0
  /// The requests that had bypassed admission when the charge ended, as far as they may still be buffered.
  private var carriedBytes = 0
  private var (replenished_ms, used_ms, restsUntil_ms) = (UInt64(0), UInt64(0), UInt64(0))

  init(_ limits: HTTP2Limits) {
    // Until the client has received the server's SETTINGS, it assumes HTTP/2's default window size.
    initial = (max(65_535, Int(limits.connectionWindow)), Int(limits.streamWindow))
    (connection, advertised, streamLimit) = (initial.connection, initial.stream, max(65_535, initial.stream))
  }

  private var areStreamsLarge: Bool { advertised > initial.stream }
  var hasGrown: Bool { connection > initial.connection || chargedBytes | carriedBytes != 0 }

  /// The stream window that admission counts on. A reservation thus stays valid when the windows shrink.
  var baseStreamWindow: Int { isAcknowledged ? initial.stream : max(65_535, initial.stream) }

  /// The bytes that the session may buffer beyond what small windows would allow.
  var extraBytes: Int { max(chargedBytes, carriedBytes) }

  func needsAdmission(_ messageBytes: Int) -> Bool { messageBytes > max(advertised, baseStreamWindow) }

  // MARK: SETTINGS

  mutating func sentSettings() { unacknowledged += 1 }

  mutating func acknowledged(waitingBytes: Int) {
    (isAcknowledged, unacknowledged) = (true, max(0, unacknowledged - 1))
    guard unacknowledged == 0 else { return }
    streamLimit = advertised
    guard !areStreamsLarge, chargedBytes > 0 else { return }
    (carriedBytes, chargedBytes) = (min(waitingBytes, chargedBytes), 0)
  }

  // MARK: Growing and shrinking

  /// Call when the client has used a quarter of the connection's window. A full window then causes several calls, which
  /// show a burst however long the round trip is.
  mutating func replenish(_ usage: Usage, _ limits: HTTP2Limits) -> Change {
    let isBurst = usage.now_ms < replenished_ms + Self.burst_ms
    replenished_ms = usage.now_ms
    guard !usage.isShort else { return shrink(usage) }
    var size = connection
    if isBurst || (areStreamsLarge && usage.waitingBytes > size) {
      size = max(size, min(2 * size, connectionMax(usage, limits)))
      used_ms = usage.now_ms
    }
    guard areStreamsLarge else { return Change(increment: resize(to: size)) }
    if !charge(for: size, usage) { size = connection }
    return Change(streamWindow: usage.waitingBytes > size ? shrinkStreams(usage) : nil, increment: resize(to: size))
  }

  /// Call when a message is complete that exceeds the base stream window.
  mutating func received(messageBytes: Int, _ usage: Usage, _ limits: HTTP2Limits) -> Change {
    used_ms = usage.now_ms
    let most = connectionMax(usage, limits)
    let stream = min(limits.messageBytes + GRPCPrefix.byteCount, most)
    // Part of the window is used at any time, and the next message must fit into the rest.
    let size = max(connection - min(0, receivedBytes), min(2 * messageBytes, most))
    let mayGrow = areStreamsLarge || (chargedBytes == 0 && usage.now_ms >= restsUntil_ms && stream > advertised)
    guard mayGrow, !usage.isShort, usage.waitingBytes <= size, charge(for: size, usage) else { return Change() }
    let increment = size > connection ? resize(to: size) : 0
    guard !areStreamsLarge else { return Change(increment: increment) }
    (advertised, streamLimit) = (stream, max(streamLimit, stream))
    return Change(streamWindow: stream, increment: increment)
  }

  /// Call periodically while `hasGrown`.
  mutating func review(_ usage: Usage, _ limits: HTTP2Limits) -> Change {
    carriedBytes = min(carriedBytes, usage.waitingBytes - FrameCuts.frameSize)
    return usage.isShort || usage.now_ms >= used_ms + limits.idleWindow_ms ? shrink(usage) : Change()
  }

  private func connectionMax(_ usage: Usage, _ limits: HTTP2Limits) -> Int {
    max(initial.connection, min(limits.connectionWindowMax, usage.bytesMax / 32))
  }

  /// Returns false if the budget has no room. Charges stop well before `isShort`, so that they never cause it alone.
  private mutating func charge(for window: Int, _ usage: Usage) -> Bool {
    guard 2 * window > chargedBytes else { return true }
    guard usage.allBytes + 2 * window - chargedBytes <= usage.bytesMax / 4 else { return false }
    chargedBytes = 2 * window
    return true
  }

  private mutating func shrink(_ usage: Usage) -> Change {
    Change(streamWindow: areStreamsLarge ? shrinkStreams(usage) : nil, increment: resize(to: initial.connection))
  }

  private mutating func shrinkStreams(_ usage: Usage) -> Int {
    (advertised, restsUntil_ms) = (initial.stream, usage.now_ms + Self.rest_ms)
    return advertised
  }

  /// Returns the increment that fills the window. HTTP/2 cannot take credit back, so a smaller window only withholds the
  /// next increments.
  private mutating func resize(to size: Int) -> Int {
    (receivedBytes, connection) = (receivedBytes + size - connection, size)
    return receivedBytes > 0 ? exchange(&receivedBytes, with: 0) : 0
  }
}

extension HTTP2Session {
  private var usage: HTTP2Windows.Usage {
    let pool = state.pointee.pool
    return HTTP2Windows.Usage(
      waitingBytes: state.pointee.waitingBytes + FrameCuts.frameSize, allBytes: bytesOfAllClients,
      bytesMax: pool.pointee.budget.bytesMax, now_ms: pool.pointee.now_ms)
  }

  /// Makes one decision about the windows, and sends its frames.
  @inline(never)
  func adjustWindows(_ decide: (inout HTTP2Windows, HTTP2Windows.Usage, HTTP2Limits) -> HTTP2Windows.Change) {
    let (usage, limits) = (usage, state.pointee.pool.pointee.limits)
    let change = decide(&state.pointee.windows, usage, limits)
    if let window = change.streamWindow { sendSettings([(HTTP2Setting.initialWindow, UInt32(window))]) }
    if change.increment > 0 { sendWindowUpdate(0, change.increment) }
  }
}
