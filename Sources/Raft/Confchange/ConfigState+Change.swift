// Applies configuration changes to a `ConfigState`, for applications that store it with their state machine.

extension ConfigState {
  /// Throws `.badConfigChange` exactly when `Raft.apply` would. Such an entry is applied as a no-op.
  package func applying(_ change: ConfigChange) throws(RaftError) -> ConfigState {
    var tracker = Tracker(inflightMessagesMax: 1, inflightBytesMax: 0)
    tracker.adopt(try Changer.restore(self, inflightsOf: tracker, lastIndex: 0))
    tracker.adopt(try Changer(tracker, lastIndex: 0).applying(change))
    return tracker.configState
  }

  /// All voters and learners, in ascending order.
  package var everybody: [NodeID] { MemberSet(voters + votersOutgoing + learners + learnersNext).ids }

  /// Whether `id` is the only voter. There may be learners.
  package func isAlone(_ id: NodeID) -> Bool { voters == [id] && votersOutgoing.isEmpty }
}
