// The interface of a measured server, and its implementation for a target that the benchmark did not start.

package protocol MeasuredServer: AnyObject {
  var setup: Setup<ServerName> { get }
  /// The endpoints to use now, with a fresh token. `endpoint` replaces the configuration's own.
  func access(through endpoint: MemberChoice?) throws -> ServerAccess
  /// Establishes the configuration's topology, if it has one.
  func prepare(repetition: Int) throws
  /// Equal values show that the leader which `prepare` chose has led without a break.
  var tenure: Int? { get }
  /// What the network did since the last call. Nil without a topology.
  func takeNetwork() -> NetworkResult?
  /// A description of the server's settings, recorded with each result.
  var configuration: String { get }
  /// The CPU time of all the server's threads so far. Nil if it is unknown.
  func cpuTime() throws -> UInt64?
  /// The members' part of `cpuTime`. Nil without replicas.
  func upstreamCPUTime() throws -> UInt64?
  /// The sum over all members and replicas. Nil if it is unknown.
  var footprint: Footprint? { get }
  /// The end of the server's log, if there is one.
  var logTail: String { get }
  /// Whether the kernel has killed one of its processes for exceeding the memory limit.
  var isOutOfMemory: Bool { get }
  /// Limits the requests to a target. Nil for a server that the benchmark started.
  var gate: TargetGate? { get }
  func perform(_ event: ServerEvent.Kind) throws
  /// Restarts the members that an event has killed.
  func recover() throws
  /// `evicts` also evicts the server's files from the page cache. Returns the nanoseconds from start to readiness.
  func restart(evicts: Bool) throws -> UInt64
  /// Nil if the server's processes are unknown.
  func monitorResources() -> ResourceMonitor?
}

extension MeasuredServer {
  package var name: ServerName { setup.base }
  package var label: String { setup.label }
  package func access() throws -> ServerAccess { try access(through: nil) }
}

/// A target: a server that is already running, possibly on another machine. Unchecked Sendable: it is immutable.
package final class RunningServer: MeasuredServer, @unchecked Sendable {
  package let setup: Setup<ServerName>
  package let gate: TargetGate?
  private let anonymous: ServerAccess

  package init(_ setup: Setup<ServerName>, gate: TargetGate? = nil) throws {
    (self.setup, self.gate) = (setup, gate)
    anonymous = ServerAccess(
      name: setup.base, addresses: setup.server.target, tls: try setup.server.clientPolicy(),
      isSerializable: setup.server.reads == .serializable, user: setup.server.user)
  }

  package func access(through endpoint: MemberChoice?) throws -> ServerAccess { try anonymous.authenticated() }
  package func prepare(repetition: Int) {}
  package var tenure: Int? { nil }
  package func takeNetwork() -> NetworkResult? { nil }
  package var configuration: String { "not started by this program" }
  package func cpuTime() -> UInt64? { nil }
  package func upstreamCPUTime() -> UInt64? { nil }
  package var footprint: Footprint? { nil }
  package var logTail: String { "" }
  package var isOutOfMemory: Bool { false }
  package func perform(_ event: ServerEvent.Kind) throws { throw BenchError("events are not supported on a target") }
  package func recover() {}
  package func restart(evicts: Bool) throws -> UInt64 { throw BenchError("a target is never restarted") }
  package func monitorResources() -> ResourceMonitor? { nil }
}
