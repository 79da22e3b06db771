// Formats sizes and durations exactly as etcdctl does in Go.

import NeedletailMessages

/// Go's time.Duration as text.
enum DurationText {
  /// Formats as `2.91681ms`, `1.001346894s` or `1m30s`, without trailing zeros. A duration below a second uses the
  /// largest unit that fits.
  static func format(_ duration: Duration) -> String {
    let (seconds, attoseconds) = duration.components
    let nanoseconds = attoseconds / 1_000_000_000
    if seconds == 0 {
      if nanoseconds < 1_000 { return nanoseconds == 0 ? "0s" : "\(nanoseconds)ns" }
      if nanoseconds < 1_000_000 { return decimal(nanoseconds, 1_000) + "µs" }
      return decimal(nanoseconds, 1_000_000) + "ms"
    }
    let whole = decimal(seconds % 60 * 1_000_000_000 + nanoseconds, 1_000_000_000) + "s"
    if seconds < 60 { return whole }
    let minutes = "\(seconds / 60 % 60)m" + whole
    return seconds < 3_600 ? minutes : "\(seconds / 3_600)h" + minutes
  }

  /// `value / unit` with as many decimals as needed.
  private static func decimal(_ value: Int64, _ unit: Int64) -> String {
    "\(value / unit)" + fractionText(value % unit, digits: String(unit).count - 1)
  }

  /// Parses Go's syntax, such as `1m30s` or `1.5h`. Returns nil if the text is invalid or the duration is negative.
  static func parse(_ text: [UInt8]) -> Duration? {
    guard let parsed = GoDuration(String(decoding: text, as: UTF8.self)), parsed.nanoseconds >= 0 else { return nil }
    return .nanoseconds(parsed.nanoseconds)
  }
}

/// Sizes in powers of 1000, as etcdctl shows them: `20 kB`, `1.5 MB`.
enum SizeText {
  static func format(_ bytes: Int64) -> String {
    let bytes = max(bytes, 0)
    if bytes < 10 { return "\(bytes) B" }
    let units = ["B", "kB", "MB", "GB", "TB", "PB", "EB"]
    var unit = 0
    var divisor: Int64 = 1
    while bytes / divisor >= 1_000 {
      divisor *= 1_000
      unit += 1
    }
    let tenths = (Double(bytes) / Double(divisor) * 10 + 0.5).rounded(.down)
    if tenths < 100 { return "\(Int(tenths) / 10).\(Int(tenths) % 10) \(units[unit])" }
    return "\(Int((tenths / 10).rounded(.toNearestOrEven))) \(units[unit])"
  }
}
