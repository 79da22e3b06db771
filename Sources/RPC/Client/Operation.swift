// One unary call in progress: its request, deadline and completion.

import NeedletailMessages

/// The dispatcher owns an operation from submission until it succeeds or fails, which happens exactly once.
///
/// Sendable because the submitting task hands it over under the locks of `ClientDriver` and does not access it
/// afterwards.
package final class Operation: @unchecked Sendable {
  /// Whether the request may be sent twice.
  package enum Kind: Sendable {
    /// Has no side effects, so it is retried whenever a server is unavailable.
    case read
    /// Retried only if the previous attempt was certainly not executed.
    case write
  }

  package let method: Method
  package let body: [UInt8]
  package let kind: Kind
  /// The index of the only endpoint that may serve it, or nil for any.
  package let endpoint: Int?
  package let deadline: Instant

  package typealias Outcome = Result<[UInt8], ClientError>

  enum Completion {
    case closure((Outcome) -> Void)
    /// A closure that resumes the task would be one more allocation for every call.
    case task(UnsafeContinuation<Outcome, Never>)
    /// A task that needs only the first key-value pair of a range. It is copied straight from the connection's buffer.
    case get(UnsafeContinuation<Result<KeyValue?, ClientError>, Never>)
  }

  /// Nil before a task has submitted the operation, and after it has finished.
  @exclusivity(unchecked) var completion: Completion?
  /// Guarded by the mailbox of `ClientDriver`.
  @exclusivity(unchecked) var isSubmitted = false
  @exclusivity(unchecked) var isCancelled = false

  /// When the operation began to wait for a connection, and the earliest time for its next attempt.
  @exclusivity(unchecked) var waitingSince = Instant(nanoseconds: 0)
  @exclusivity(unchecked) var notBefore = Instant(nanoseconds: 0)
  @exclusivity(unchecked) var attempts = 0
  /// A serializable read, which any member may serve from its local state.
  var isSerializable = false
  /// The slot of the last attempt.
  @exclusivity(unchecked) var slot: Int?
  /// While in flight: the connection's `submittedBytes` at the end of the request.
  @exclusivity(unchecked) var frameEnd: UInt64 = 0
  /// The operation has already been retried once after its token was rejected.
  var hasRenewedLogin = false
  /// Why the last attempt failed, for the timeout error.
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
