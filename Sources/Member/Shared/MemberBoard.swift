// The members as all threads see them: what the last commit left.
import NeedletailThreads

/// The apply thread writes, after publication and before the answers: who has a change's answer sees its effect.
/// Sendable: guarded by the monitor.
package final class MemberBoard: @unchecked Sendable {
  private let monitor = Monitor()
  private var known = MemberTable()

  package init() {}

  package var table: MemberTable { monitor.locked { known } }

  package func show(_ table: MemberTable) { monitor.locked { known = table } }
}
