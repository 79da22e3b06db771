// etcd's --feature-gates: parsed as etcd 3.6 parses it, and mapped to the flags that have the same effect.

import NeedletailMessages
import NeedletailServer

struct FeatureGates {
  private struct Gate {
    let name: String
    /// The gate that sets all gates of this one's stage.
    let stage: String
    let effect: Effect
  }

  private enum Effect {
    /// Sets this boolean flag.
    case flag(Flag)
    /// The server always behaves as if the gate had this value.
    case fixed(Bool, why: String)
  }

  private static let alpha = "AllAlpha"
  private static let beta = "AllBeta"
  private static let gates = [
    Gate(name: "CompactHashCheck", stage: alpha, effect: .flag(.compactHashCheckEnabled)),
    Gate(name: "FastLeaseKeepAlive", stage: beta, effect: .fixed(true, why: "lease renewal has one implementation")),
    Gate(name: "InitialCorruptCheck", stage: alpha, effect: .flag(.initialCorruptCheck)),
    Gate(name: "LeaseCheckpoint", stage: alpha, effect: .fixed(true, why: "leases are always checkpointed")),
    Gate(name: "LeaseCheckpointPersist", stage: alpha, effect: .fixed(true, why: "checkpoints are always persisted")),
    Gate(name: "MaxLearners", stage: alpha, effect: .fixed(true, why: "--max-learners always applies")),
    Gate(name: "PriorityRequest", stage: alpha, effect: .fixed(false, why: "requests have no priorities")),
    Gate(
      name: "SetMemberLocalAddr", stage: alpha,
      effect: .fixed(false, why: "the kernel chooses the source address of peer connections")),
    Gate(
      name: "StopGRPCServiceOnDefrag", stage: alpha,
      effect: .fixed(false, why: "defragmentation does not block requests")),
    Gate(name: "TxnModeWriteWithSharedBuffer", stage: beta, effect: .fixed(true, why: "there is no such buffer")),
  ]

  private var values: [String: Bool] = [:]

  /// `text`: NAME=BOOLEAN pairs, separated by commas. The last value of a gate counts.
  init(_ text: String) throws(FlagError) {
    let known = FeatureGates.gates.map(\.name) + [FeatureGates.alpha, FeatureGates.beta]
    for pair in text.split(separator: ",") where !pair.allSatisfy(\.isWhitespace) {
      let sides = pair.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(FeatureGates.trimmed)
      let name = sides[0]
      // A misspelled gate may be one that protects data.
      guard known.contains(name) else {
        throw FeatureGates.error("unrecognized feature gate: \(name): use one of \(known.joined(separator: ", "))")
      }
      guard sides.count == 2 else {
        throw FeatureGates.error("missing bool value for \(name): write \(name)=true or \(name)=false")
      }
      guard let value = Bool(goSyntax: sides[1]) else {
        throw FeatureGates.error("invalid value of \(name)=\(sides[1]): expected true or false")
      }
      values[name] = value
    }
  }

  /// Sets the flags that gates stand for. A flag that is given takes precedence over AllAlpha and AllBeta.
  func apply(to flags: inout [String: String]) throws(FlagError) {
    for gate in FeatureGates.gates {
      guard case .flag(let flag) = gate.effect else { continue }
      let given = flags[flag.name].flatMap { Bool(goSyntax: $0) }
      if let given, let value = values[gate.name], given != value {
        throw FeatureGates.error("\(gate.name)=\(value) contradicts \(flag)=\(given): remove one of them")
      }
      if let value = given ?? value(of: gate) { flags[flag.name] = String(value) }
    }
  }

  /// One for each gate that requests other behaviour than the server has.
  var warnings: [FlagValues.Warning] {
    FeatureGates.gates.compactMap { gate in
      guard case .fixed(let actual, let why) = gate.effect, value(of: gate) == !actual else { return nil }
      return FlagValues.Warning(message: "feature gate has no effect", name: gate.name, why: why)
    }
  }

  /// How the server behaves with these flags, which `apply` has completed.
  static func features(_ isSet: (Flag) -> Bool) -> [MetricsPage.Feature] {
    gates.map { gate in
      let stage = gate.stage == alpha ? "ALPHA" : "BETA"
      return switch gate.effect {
      case .flag(let flag): (gate.name, stage, isSet(flag))
      case .fixed(let value, _): (gate.name, stage, value)
      }
    }
  }

  private func value(of gate: Gate) -> Bool? { values[gate.name] ?? values[gate.stage] }

  private static func trimmed(_ text: Substring) -> String {
    var rest = text.drop(while: \.isWhitespace)
    while rest.last?.isWhitespace == true { rest = rest.dropLast() }
    return String(rest)
  }

  private static func error(_ text: String) -> FlagError { FlagError(description: "--feature-gates: \(text)") }
}
