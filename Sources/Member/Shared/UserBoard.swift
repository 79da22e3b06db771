// Users and roles as all threads see them.
import NeedletailThreads
import Synchronization

/// The apply thread writes, before readers see anything of the commit that made the change. Sendable: guarded by the monitor; the
/// atomics are what calls look at while nothing has changed.
package final class UserBoard: @unchecked Sendable {
  /// Whether calls need a user.
  package let isEnabled = Atomic<Bool>(false)
  /// Rises with each table that is shown.
  package let version = Atomic<UInt64>(0)
  /// The table came with a snapshot that is not durable yet, so a crash would bring the old one back. The apply thread writes.
  package let isProvisional = Atomic<Bool>(false)
  private let monitor = Monitor()
  private var known = UserTable()

  package init() {}

  package var table: UserTable { monitor.locked { known } }

  package func show(_ table: UserTable) {
    monitor.locked { known = table }
    version.wrappingAdd(1, ordering: .sequentiallyConsistent)
    isEnabled.store(table.isEnabled, ordering: .sequentiallyConsistent)
  }
}
