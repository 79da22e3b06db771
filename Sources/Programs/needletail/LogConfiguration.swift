// The logging flags.
import Logging
import NeedletailServer

struct LogConfiguration: Equatable {
  let level: Logger.Level
  let format: LogFormat
  let outputs: [LogOutput]
  /// The items of --log-outputs that are not supported.
  let missing: [String]

  init(_ flags: FlagValues) throws(FlagError) {
    level = flags.isOn(.debug) ? .debug : try LogConfiguration.level(flags.text(.logLevel))
    let logger = flags.text(.logger)
    guard ["zap", "capnslog", "console"].contains(logger) else {
      throw FlagError(description: "invalid value '\(logger)' for --logger: expected zap, capnslog or console")
    }
    format =
      flags[.logFormat] == nil && logger == "zap"
      ? .json : try Flag.choice(flags.text(.logFormat), for: Flag.logFormat.name)
    let words = flags.list(.logOutputs)
    missing = words.filter { LogOutput($0) == nil }
    let named = words.compactMap { LogOutput($0) }
    outputs = named.isEmpty ? [.standardError] : named
  }

  private static func level(_ text: String) throws(FlagError) -> Logger.Level {
    switch text.lowercased() {
    case "debug": return .debug
    case "info": return .info
    case "warn", "warning": return .warning
    case "error": return .error
    case "dpanic", "panic", "fatal": return .critical
    default:
      throw FlagError(
        description: "invalid value '\(text)' for --log-level: expected debug, info, warn, error, panic or fatal")
    }
  }
}

extension LogConfiguration {
  /// Opens the outputs and installs them as the process's logging backend.
  func start() throws(FlagError) -> Logger {
    var descriptors: [Int32] = []
    for output in outputs {
      do { descriptors.append(try output.open()) } catch { throw FlagError(description: "--log-outputs: \(error)") }
    }
    let handler = LineLog(level: level, format: format, outputs: descriptors)
    LoggingSystem.bootstrap { _ in handler }
    let logger = Logger(label: "needletail")
    for word in missing { logger.warning("unknown log output", metadata: ["name": "\(word)"]) }
    return logger
  }
}
