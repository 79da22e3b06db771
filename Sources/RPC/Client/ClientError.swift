// The errors of client calls.

import Glibc
import NeedletailMessages

/// An error thrown by a client call. The case indicates whether a write may have been executed.
@nonexhaustive public enum ClientError: Error, Equatable, Sendable, CustomStringConvertible {
  /// An endpoint cannot be parsed. The values are the endpoint's text and the reason.
  case invalidEndpoint(String, String)
  /// No server could be reached. The request was not executed.
  case unreachable(String)
  /// The call timed out. A write may or may not have been executed.
  case deadlineExceeded(String)
  /// The connection broke, or the client was closed, after the request was sent. The write may have been executed.
  case outcomeUnknown(String)
  /// The connection broke. This does not indicate whether a request was executed.
  case disconnected(String)
  /// The server's response does not follow the native protocol.
  case protocolViolation(String)
  /// The server returned an error. A write was not executed, unless the code is `unavailable`: then it may have been.
  case server(StatusError)
  /// A watch cannot continue because its next events have been compacted. The value is the compaction revision.
  case compacted(Int64)
  /// The client was closed. A write was not executed.
  case closed
  /// The calling task was cancelled. A write may or may not have been executed.
  case cancelled

  /// A one-line message that describes the error, in etcd's words if etcd has the same error.
  public var description: String {
    switch self {
    case .invalidEndpoint(let text, let why): "invalid endpoint \"\(text)\": \(why)"
    case .unreachable(let why): "no endpoint can be reached: \(why)"
    // This is etcd's text, which scripts match.
    case .deadlineExceeded(let why): why.isEmpty ? "context deadline exceeded" : "context deadline exceeded (\(why))"
    case .outcomeUnknown(let why):
      "connection lost before the response arrived; the request may have been executed: \(why)"
    case .disconnected(let why): why
    case .protocolViolation(let why): why
    case .server(let status): status.message
    case .compacted: "etcdserver: mvcc: required revision has been compacted"
    case .closed: "client is closed"
    case .cancelled: "context canceled"
    }
  }

  /// The message for an errno, with a lowercase first letter.
  package static func systemText(_ code: Int32) -> String {
    let sentence = systemMessage(code)
    return sentence.prefix(1).lowercased() + sentence.dropFirst()
  }
}
