// A server as it is measured, whoever started it.

protocol MeasuredServer: AnyObject {
  var setup: Setup<ServerName> { get }
  /// The endpoints to use now, with a fresh token.
  func access() throws -> ServerAccess
  /// What the figures hold for.
  var configuration: String { get }
  /// CPU time of all the server's threads so far; nil where it can't be known.
  func processorTime() throws -> UInt64?
  /// Of all members; nil where it cannot be known.
  var footprint: Footprint? { get }
  /// The end of the server's log, if there is one.
  var lastWords: String { get }
  /// Limits the requests to a target; nil for a server that this program started.
  var gate: TargetGate? { get }
  func perform(_ event: ServerEvent.Kind) throws
  /// Restarts the members that an event has killed.
  func recover() throws
  /// Restarts the server with its files evicted from the page cache. Returns the nanoseconds from its start until it was ready.
  func restartCold() throws -> UInt64
}

extension MeasuredServer {
  var name: ServerName { setup.base }
  var label: String { setup.label }
}

/// One that somebody else started, perhaps on another machine. Unchecked Sendable: it never changes.
final class RunningServer: MeasuredServer, @unchecked Sendable {
  let setup: Setup<ServerName>
  let gate: TargetGate?
  private let anonymous: ServerAccess

  init(_ setup: Setup<ServerName>, gate: TargetGate? = nil) throws {
    (self.setup, self.gate) = (setup, gate)
    anonymous = ServerAccess(
      name: setup.base, addresses: setup.server.target, tls: try setup.server.clientPolicy(),
      isSerializable: setup.server.reads == .serializable, user: setup.server.user)
  }

  func access() throws -> ServerAccess { try anonymous.authenticated() }
  var configuration: String { "not started by this program" }
  func processorTime() -> UInt64? { nil }
  var footprint: Footprint? { nil }
  var lastWords: String { "" }
  func perform(_ event: ServerEvent.Kind) throws { throw BenchError("events are not supported on a target") }
  func recover() {}
  func restartCold() throws -> UInt64 { throw BenchError("a target is never restarted") }
}
