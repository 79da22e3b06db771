// A proposed configuration change.

package enum ConfigChangeKind: UInt64, Sendable {
  case addVoter = 0
  case remove = 1
  /// A no-op for Raft. It lets the application replicate its own data as a configuration change.
  case update = 2
  case addLearner = 3
}

package struct SingleChange: Equatable, Sendable {
  package var kind: ConfigChangeKind
  /// Zero marks a canceled change, which is skipped.
  package var node: NodeID

  package init(_ kind: ConfigChangeKind, _ node: NodeID) {
    self.kind = kind
    self.node = node
  }
}

package enum ConfigTransition: UInt64, Sendable {
  /// Uses a joint configuration only if there is more than one change, and leaves it automatically.
  case auto = 0
  /// Always uses a joint configuration, and leaves it automatically.
  case jointImplicit = 1
  /// Always uses a joint configuration. The application must propose to leave it.
  case jointExplicit = 2
}

package struct ConfigChange: Equatable, Sendable {
  package var transition: ConfigTransition
  package var changes: [SingleChange]
  package var context: [UInt8]
  /// Encoded as etcd's older ConfChange, which holds one change and no transition.
  package var isV1: Bool

  package init(
    transition: ConfigTransition = .auto, changes: [SingleChange] = [], context: [UInt8] = [], isV1: Bool = false
  ) {
    self.transition = transition
    self.changes = changes
    self.context = context
    self.isV1 = isV1
  }

  /// Whether the change leaves a joint configuration.
  package var leavesJoint: Bool { transition == .auto && changes.isEmpty }

  /// Nil unless the change enters a joint configuration. Otherwise, whether that is left automatically.
  package var entersJoint: Bool? {
    if transition == .auto && changes.count <= 1 { return nil }
    return transition != .jointExplicit
  }
}
