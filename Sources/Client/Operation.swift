// One call on its way: what to send, until when, and whom to tell.

import NeedletailMessages

/// Owned by the dispatcher that it was submitted to, from then until it succeeds or fails, which happens once.
///
/// Sendable: a task that submits one hands it over under the locks of `ClientDriver`, and does not touch it afterwards.
package final class Operation: @unchecked Sendable {
  /// Whether the request may be sent twice.
  package enum Kind: Sendable {
    /// Has no effect: sent again whenever a server was unavailable.
    case read
    /// Sent again only when the first one was surely not executed.
    case write
  }

  package let method: Method
  package let body: [UInt8]
  package let kind: Kind
  /// Index of the only endpoint that may answer, or nil for any.
  package let endpoint: Int?
  package let deadline: Instant

  package typealias Outcome = Result<[UInt8], ClientError>

  enum Completion {
    case closure((Outcome) -> Void)
    /// A closure that resumes the task would be one more allocation for every call.
    case task(UnsafeContinuation<Outcome, Never>)
    /// A task that wants a range's first pair. The pair is copied straight from the connection's buffer.
    case get(UnsafeContinuation<Result<KeyValue?, ClientError>, Never>)
  }

  /// Nil before a task has submitted the operation, and after it has finished.
  @exclusivity(unchecked) var completion: Completion?
  /// Guarded by the mailbox of `ClientDriver`.
  @exclusivity(unchecked) var isSubmitted = false
  @exclusivity(unchecked) var isCancelled = false

  /// While it waits for a connection: since when, and not before when it shall be tried (again).
  @exclusivity(unchecked) var waitingSince = Instant(nanoseconds: 0)
  @exclusivity(unchecked) var notBefore = Instant(nanoseconds: 0)
  @exclusivity(unchecked) var attempts = 0
  /// Any member may answer from what it has.
  var isSerializable = false
  /// Where it was sent last.
  @exclusivity(unchecked) var slot: Int?
  /// While in flight: the connection's `submittedBytes` at the end of the request.
  @exclusivity(unchecked) var frameEnd: UInt64 = 0
  /// It was refused for its token once, and has been made again.
  var hasRenewedLogin = false
  /// Why the last attempt failed, for the report when time runs out.
  var lastFailure = ""

  package convenience init(
    _ method: Method, body: [UInt8], kind: Kind, endpoint: Int? = nil, deadline: Instant,
    completion: @escaping (Outcome) -> Void
  ) {
    self.init(method, body: body, kind: kind, endpoint: endpoint, deadline: deadline)
    self.completion = .closure(completion)
  }

  init(_ method: Method, body: [UInt8], kind: Kind, endpoint: Int?, deadline: Instant) {
    self.method = method
    self.body = body
    self.kind = kind
    self.endpoint = endpoint
    self.deadline = deadline
  }

  package var isFinished: Bool { completion == nil }

  func succeed(_ body: UnsafeRawBufferPointer) {
    switch completion.take() {
    case .closure(let closure): closure(.success([UInt8](body)))
    case .task(let task): task.resume(returning: .success([UInt8](body)))
    case .get(let task): task.resume(returning: Result { () throws(ClientError) in try decode(body, Self.firstPair) })
    case nil: break
    }
  }

  func fail(_ error: ClientError) {
    switch completion.take() {
    case .closure(let closure): closure(.failure(error))
    case .task(let task): task.resume(returning: .failure(error))
    case .get(let task): task.resume(returning: .failure(error))
    case nil: break
    }
  }

  private static func firstPair(_ response: UnsafeRawBufferPointer) throws(ProtoError) -> KeyValue? {
    var reader = ProtoReader(response)
    while let tag = try reader.nextTag() {
      if tag.field == 2 { return try KeyValue(reader.bytes(tag)) }
      try reader.skip(tag)
    }
    return nil
  }
}
