// The directory of the measured stores. They can take gigabytes, so it is removed after errors and interrupts too.
import Foundation

/// A new directory that is removed with its contents by `remove` or on an interrupt.
package final class TemporaryDirectory {
  package let path: String

  package init(in parent: String?) throws {
    // /tmp is often a tmpfs, where a sync costs nothing.
    let usual = access("/var/tmp", W_OK) == 0 ? "/var/tmp" : "/tmp"
    let base = parent ?? ProcessInfo.processInfo.environment["TMPDIR"] ?? usual
    try FileManager.default.createDirectory(atPath: base, withIntermediateDirectories: true)
    // Absolute, because Redis changes its working directory.
    path = URL(fileURLWithPath: base).absoluteURL.path + "/needletail-bench-" + UUID().uuidString
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: false)
    let path = path
    _ = Interrupt.add { try? FileManager.default.removeItem(atPath: path) }
  }

  package func remove() { try? FileManager.default.removeItem(atPath: path) }
}
