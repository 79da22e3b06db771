// Where the measured stores lie: gigabytes at the larger sizes, so they go away however the benchmark ends.
import Foundation

/// A new folder that goes away with everything in it, on an interrupt too.
final class TemporaryFolder {
  let path: String

  init(in parent: String?) throws {
    let base = parent ?? ProcessInfo.processInfo.environment["TMPDIR"] ?? "/tmp"
    try FileManager.default.createDirectory(atPath: base, withIntermediateDirectories: true)
    // Absolute, because Redis changes its working directory.
    path = URL(fileURLWithPath: base).absoluteURL.path + "/needletail-bench-" + UUID().uuidString
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: false)
    let path = path
    _ = Interrupt.add { try? FileManager.default.removeItem(atPath: path) }
  }

  func remove() { try? FileManager.default.removeItem(atPath: path) }
}
