// Writes one line per log event to each output, as text (time, level, message, key=value) or as etcd's JSON.
import Glibc
import Logging
import NeedletailMessages

package enum LogFormat: String, CaseIterable, Sendable {
  case console
  case json
}

package struct LineLog: LogHandler {
  package var metadata: Logger.Metadata = [:]
  package var logLevel: Logger.Level
  private let format: LogFormat
  private let outputs: [Int32]

  /// `outputs` must stay open for the life of the process.
  package init(level: Logger.Level, format: LogFormat = .console, outputs: [Int32] = [STDERR_FILENO]) {
    logLevel = level
    self.format = format
    self.outputs = outputs
  }

  package subscript(metadataKey key: String) -> Logger.Metadata.Value? {
    get { metadata[key] }
    set { metadata[key] = newValue }
  }

  package func log(event: LogEvent) {
    let all = metadata.merging(event.metadata ?? [:]) { $1 }.sorted { $0.key < $1.key }
    var line: String
    switch format {
    case .console:
      line = "\(LineLog.time()) \(LineLog.name(event.level)) \(event.message)"
      for (key, value) in all { line += " \(key)=\(LineLog.quoted("\(value)"))" }
    case .json:
      line = "{\"level\":\"\(LineLog.name(event.level))\",\"ts\":\"\(LineLog.time())\",\"msg\":"
      line += "\(event.message)".jsonQuoted
      for (key, value) in all { line += ",\(key.jsonQuoted):\(LineLog.json(value))" }
      line += "}"
    }
    // One write per output, so that lines from different threads do not interleave.
    for output in outputs { try? File<SystemError>(output).write((line + "\n").utf8) }
  }

  private static func json(_ value: Logger.MetadataValue) -> String {
    if case .stringConvertible(let number as any BinaryInteger) = value { "\(number)" } else { "\(value)".jsonQuoted }
  }

  private static func name(_ level: Logger.Level) -> String {
    switch level {
    case .trace, .debug: "debug"
    case .info, .notice: "info"
    case .warning: "warn"
    case .error: "error"
    case .critical: "fatal"
    }
  }

  /// Quotes text that is not a single word, so that an event stays on one line.
  private static func quoted(_ text: String) -> String {
    let isPlain = !text.isEmpty && text.unicodeScalars.allSatisfy { $0.value > 0x20 && $0 != "\"" && $0 != "=" }
    return isPlain ? text : text.jsonQuoted
  }

  /// UTC to the millisecond, as 2026-01-31T12:34:56.789Z.
  private static func time() -> String {
    var now = timespec()
    clock_gettime(CLOCK_REALTIME, &now)
    return "\(utcText(now.tv_sec)).\(zeroPadded(now.tv_nsec / 1_000_000, to: 3))Z"
  }
}
