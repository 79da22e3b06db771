// The members as of the last commit, readable by all threads.
import NeedletailSystem

/// The apply thread writes after publication and before the responses, so a client that has a change's response sees
/// its effect. Sendable: guarded by the monitor.
package final class MemberBoard: @unchecked Sendable {
  private let monitor = Monitor()
  private var known = MemberTable()

  package init() {}

  package var table: MemberTable { monitor.locked { known } }

  package func show(_ table: MemberTable) { monitor.locked { known = table } }
}
