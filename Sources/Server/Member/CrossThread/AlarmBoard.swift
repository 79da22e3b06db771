// The active alarms as of the last commit, readable by all threads.
import NeedletailMVCC
import NeedletailSystem
import Synchronization

/// The apply thread writes after publication and before the responses, so a client that has an alarm's response sees
/// its effect. The monitor guards the list. The write path reads only the mask.
package final class AlarmBoard: @unchecked Sendable {
  private let mask = Atomic<UInt8>(0)
  private let monitor = Monitor()
  private var alarms: [Alarm] = []

  package init() {}

  package var kinds: AlarmKinds { AlarmKinds(rawValue: mask.load(ordering: .relaxed)) }

  package var list: [Alarm] { monitor.locked { alarms } }

  package func show(_ alarms: [Alarm]) {
    monitor.locked { self.alarms = alarms }
    mask.store(AlarmKinds(alarms).rawValue, ordering: .releasing)
  }
}
