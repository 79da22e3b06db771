// A request of the v2 API under way. The reactor's thread alone touches it.
import NeedletailServices
import NeedletailTransport

final class V2Exchange {
  enum Phase {
    /// The body is not whole.
    case body
    /// Another thread answers, or the leader confirms a read.
    case waiting
    /// Changes come as they happen.
    case watching(ResponseStream)
  }

  let number: UInt32
  let method: String
  let path: [UInt8]
  let query: [UInt8]
  let contentType: String
  let startedAt_ns: UInt64
  var manner: HTTPManner
  var phase = Phase.body
  var reader: HTTPBodyReader
  /// What of the body came.
  var text = OutBuffer.refusable
  /// What the figures count it as.
  var kind: V2Figures.Kind?
  /// Its answer names the action alone.
  var isSilent = false
  /// Of a change of the membership: the member as the path names it.
  var changedMember: String?
  /// The answer's head is out.
  var hasBegun = false
  /// Bytes of a watch that have not left the connection's buffers.
  var unsentBytes = 0

  init(_ number: UInt32, _ head: HTTPRequestHead, _ manner: HTTPManner, startedAt_ns: UInt64) {
    self.number = number
    self.manner = manner
    self.startedAt_ns = startedAt_ns
    method = String(decoding: head.method, as: UTF8.self)
    path = Array(head.path)
    query = Array(head.query)
    contentType = String(decoding: head.contentType, as: UTF8.self).lowercased()
    reader = HTTPBodyReader(head.body)
  }

  deinit { text.free() }

  /// The body where it is a form that Go would read.
  var form: UnsafeRawBufferPointer {
    let type = contentType.prefix { $0 != ";" && $0 != " " }
    let isForm = type == "application/x-www-form-urlencoded" && (method == "PUT" || method == "POST")
    return isForm ? text.bytes : UnsafeRawBufferPointer(start: nil, count: 0)
  }
}
