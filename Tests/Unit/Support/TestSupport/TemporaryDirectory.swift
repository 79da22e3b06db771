import Foundation

/// A directory of its own, removed when the test is done with it.
package final class TemporaryDirectory: Sendable {
  package let path: String

  package init(in parent: String = NSTemporaryDirectory()) throws {
    path = URL(fileURLWithPath: parent).appendingPathComponent("needletail-\(UUID().uuidString)").path
    try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
  }

  deinit { try? FileManager.default.removeItem(atPath: path) }

  package func file(_ name: String) -> String { path + "/" + name }

  package var names: [String] { ((try? FileManager.default.contentsOfDirectory(atPath: path)) ?? []).sorted() }
}
