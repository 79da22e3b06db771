// A memory limit relative to the size of the records.

package struct MemoryShare: Codable, Equatable {
  /// The benchmark's own buffers count towards a limit, and the kernel would kill it for exceeding a smaller one.
  package static let bytesMin = 4 << 20

  package let value: Double
  private let name: String

  /// Parses a fraction such as `1/4` or a number such as `0.25`.
  package init?(_ text: String) {
    let parts = text.split(separator: "/", omittingEmptySubsequences: false).map { Double($0) ?? .nan }
    value = parts.count == 1 ? parts[0] : parts.count == 2 ? parts[0] / parts[1] : .nan
    guard (0.001...100).contains(value) else { return nil }
    name = value == 1 ? "all of" : value < 1 ? text + " of" : text + " times"
  }

  package var summary: String { "memory for \(name) the data" }

  /// The limit for the current records.
  package var bytes: Int { Int(value * Double(Record.totalBytes)) }
}
