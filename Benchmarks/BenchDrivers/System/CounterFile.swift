// A one-line file of numbers in /proc or /sys. Reads do not allocate, because monitors run on the observed CPUs.
import Glibc

/// Unchecked Sendable: it is immutable.
final class CounterFile: @unchecked Sendable {
  private let descriptor: Int32

  init?(_ path: String) {
    descriptor = open(path, O_RDONLY | O_CLOEXEC)
    if descriptor < 0 { return nil }
  }

  deinit { if descriptor >= 0 { close(descriptor) } }

  /// The current value of a field, counted from 0.
  subscript(field: Int) -> Int? {
    withUnsafeTemporaryAllocation(of: CChar.self, capacity: 512) { text in
      let length = pread(descriptor, text.baseAddress, text.count - 1, 0)
      guard length > 0, var rest = text.baseAddress else { return nil }
      text[length] = 0
      var value = 0
      for _ in 0...field {
        var end: UnsafeMutablePointer<CChar>?
        value = strtol(rest, &end, 10)
        guard let end, end != rest else { return nil }
        rest = end
      }
      return value
    }
  }
}
