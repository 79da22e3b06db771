// A request over HTTP/1.1 whose body is still coming or whose answer is still due. The reactor's thread alone touches
// it.
import NeedletailServices
import NeedletailTransport

/// What hangs on an HTTP connection's record once it has had a request for the gateway.
final class HTTPConnection {
  var exchange: HTTPExchange?
  /// In its place: a request of the v2 API.
  var v2: V2Exchange?
  /// The same: a page that waits for word from the leader.
  var page: WaitingPage?
  /// Numbers the exchanges, so that a late answer of one is not taken for the next one's.
  var lastNumber: UInt32 = 0

  var heldBytes: Int { (exchange?.text.capacity ?? 0) + (v2?.text.capacity ?? 0) }

  static func of(_ connection: ConnectionPointer) -> HTTPConnection? {
    guard case .http(let kept?) = connection.pointee.payload else { return nil }
    return Unmanaged<HTTPConnection>.fromOpaque(kept).takeUnretainedValue()
  }

  static func made(for connection: ConnectionPointer) -> HTTPConnection {
    if let found = of(connection) { return found }
    let made = HTTPConnection()
    connection.pointee.keep(.http(Unmanaged.passRetained(made).toOpaque()))
    return made
  }

  /// Takes it off the connection.
  static func removed(from connection: ConnectionPointer) -> HTTPConnection? {
    guard case .http(let kept?) = connection.pointee.payload else { return nil }
    connection.pointee.keep(.http(nil))
    return Unmanaged<HTTPConnection>.fromOpaque(kept).takeRetainedValue()
  }
}

struct WaitingPage {
  let number: UInt32
  let request: PageRequest
}

/// How an answer goes back: what of the request's head it depends on.
struct HTTPManner {
  var keepsAlive = true
  var isHead = false
  /// Answers may come in chunks.
  var takesChunks = true
  /// What Access-Control-Allow-Origin says, if anything.
  var allowedOrigin: String?
}

final class HTTPExchange {
  enum Phase {
    /// The body is not whole.
    case body
    /// Other calls have to end first.
    case queued
    /// Another thread answers.
    case waiting
    /// Answers come as long as the client likes.
    case streaming
    /// A large range is sent in chunks.
    case chunks(ChunkedRange)
  }

  let number: UInt32
  let route: GatewayRoute
  var rpc: RPC { route.rpc }
  var manner: HTTPManner
  let startedAt_ns: UInt64
  var phase = Phase.body
  var reader: HTTPBodyReader
  /// What of the body came and is not read yet.
  var text = OutBuffer.refusable
  /// `text` is packed by gzip.
  var isPacked = false
  /// The answer's head is out.
  var hasBegun = false
  /// What the client proves by who it is, where that is asked for.
  var token: [UInt8] = []
  var wantsLeader = false
  /// Where the gateway's calls are counted.
  var place: GatewayPlace?

  /// Of a watch or an observer: who answers.
  var answers: ResponseStream?
  /// Bytes of answers that have not left the connection's buffers.
  var unsentBytes = 0
  /// Of an observer or a snapshot: its only message has come.
  var isAsked = false
  /// Of a snapshot: what was asked for last, or will be next when what came has left.
  var snapshot: SnapshotRequest?
  /// Messages that are answered one by one and are not answered yet.
  var waiting = 0

  init(
    _ number: UInt32, _ route: GatewayRoute, _ manner: HTTPManner, _ body: HTTPRequestHead.BodyLength,
    startedAt_ns: UInt64
  ) {
    self.number = number
    self.route = route
    self.manner = manner
    self.startedAt_ns = startedAt_ns
    reader = HTTPBodyReader(body)
  }

  deinit { text.free() }

  /// What the packed text holds, at most `limit` bytes. The caller frees it.
  func unpacked(limit: Int) throws(StatusError) -> OutBuffer {
    var plain = OutBuffer.refusable
    var failure = StatusError.outOfMemory
    do {
      try Gunzip.unpack(text.bytes, limit: limit, into: &plain)
      if !plain.isRefused { return plain }
    } catch {
      failure = error == .tooLarge ? .requestTooLarge : StatusError(.invalidArgument, "gzip: invalid data")
    }
    plain.free()
    throw failure
  }
}
