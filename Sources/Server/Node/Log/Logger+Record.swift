// Logs what the member's core and recovery report. They have no logger of their own.
import Logging
import NeedletailMember

extension Logger {
  func log(_ record: LogRecord) {
    let level: Level =
      switch record.level {
      case .debug: .debug
      case .info: .info
      case .notice: .notice
      case .warning: .warning
      case .error: .error
      }
    log(
      level: level, "\(record.message)",
      metadata: Metadata(record.fields.map { ($0.key, .stringConvertible($0.value)) }) { _, last in last })
  }
}
