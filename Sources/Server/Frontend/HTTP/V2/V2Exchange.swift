// The state of a v2 API request in flight. Only the reactor's thread accesses it.
import NeedletailServices
import NeedletailTransport

final class V2Exchange {
  enum Phase {
    /// The body is incomplete.
    case body
    /// Waiting for another thread's response, or for ReadIndex.
    case waiting
    /// Events are sent as they occur.
    case watching(ResponseStream)
  }

  let number: UInt32
  /// For a get: the term of the view in which it began. Other responses have the latest applied term.
  var term: UInt64?
  let method: String
  let path: [UInt8]
  let query: [UInt8]
  let contentType: String
  let startedAt_ns: UInt64
  var responseOptions: HTTPResponseOptions
  var phase = Phase.body
  var reader: HTTPBodyReader
  /// The body bytes received so far.
  var text = OutBuffer.fallible
  /// The operation under which the statistics count the request.
  var kind: V2Metrics.Kind?
  /// `noValueOnSuccess`: the response contains only the action.
  var isSilent = false
  /// For a membership change: the member ID from the path.
  var changedMember: String?
  /// The response headers have been written.
  var hasBegun = false
  /// Watch bytes that are still in the connection's buffers.
  var unsentBytes = 0

  init(_ number: UInt32, _ head: HTTPRequestHeader, _ responseOptions: HTTPResponseOptions, startedAt_ns: UInt64) {
    self.number = number
    self.responseOptions = responseOptions
    self.startedAt_ns = startedAt_ns
    method = String(decoding: head.method, as: UTF8.self)
    path = Array(head.path)
    query = Array(head.query)
    contentType = String(decoding: head.contentType, as: UTF8.self).lowercased()
    reader = HTTPBodyReader(head.body)
  }

  deinit { text.free() }

  /// The body if Go would parse it as a form; otherwise empty.
  var form: UnsafeRawBufferPointer {
    let type = contentType.prefix { $0 != ";" && $0 != " " }
    let isForm = type == "application/x-www-form-urlencoded" && (method == "PUT" || method == "POST")
    return isForm ? text.bytes : UnsafeRawBufferPointer(start: nil, count: 0)
  }
}
