// Users and roles, readable by all threads.
import NeedletailSystem
import Synchronization

/// The apply thread writes before it publishes the commit that made the change. Sendable: guarded by the monitor. While
/// nothing changes, calls read only the atomics.
package final class UserBoard: @unchecked Sendable {
  /// Whether authentication is enabled.
  package let isEnabled = Atomic<Bool>(false)
  /// Increases with each call of `show`.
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
