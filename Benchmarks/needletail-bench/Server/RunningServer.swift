// A server as it is measured, whoever started it.

protocol MeasuredServer: AnyObject {
  var name: ServerName { get }
  var label: String { get }
  /// What it was started with besides the usual.
  var flags: [String] { get }
  var address: Address { get }
  /// Reads are linearizable, or serializable; nil: as is usual over its protocol.
  var isStrict: Bool? { get }
  /// What the figures hold for.
  var configuration: String { get }
  /// Processor time of all the server's threads so far; nil where it can't be known.
  func processorTime() throws -> UInt64?
  /// The end of what the server said, if anybody heard it.
  var lastWords: String { get }
  /// Limits the requests to a target; nil for a server that this program started.
  var gate: TargetGate? { get }
  /// Ends what this program has started.
  func stop()
}

extension MeasuredServer {
  var gate: TargetGate? { nil }

  /// A server that is alone answers both from what it has; clusters ask the others for linearizable ones.
  var reads: String { isStrict ?? (name.face != "grpc") ? "linearizable" : "serializable" }
}

/// One that somebody else started, perhaps on another machine.
final class RunningServer: MeasuredServer, Sendable {
  let name: ServerName
  let address: Address
  let flags: [String] = []
  let isStrict: Bool?
  let gate: TargetGate?

  init(_ name: ServerName, _ address: Address, isStrict: Bool?, gate: TargetGate? = nil) {
    (self.name, self.address, self.isStrict, self.gate) = (name, address, isStrict, gate)
  }

  var label: String { "\(name.rawValue) at \(address)" }
  var configuration: String {
    "not started by this program"
  }
  func processorTime() -> UInt64? { nil }
  var lastWords: String { "" }
  func stop() {}
}
