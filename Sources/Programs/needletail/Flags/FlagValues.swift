// Flag values from the command line, the environment or the configuration file, with etcd's precedence. The command
// line overrides the environment, and a configuration file replaces both.
import Logging
import NeedletailMessages

struct FlagValues {
  private var values: [String: String] = [:]
  /// Warnings about ignored settings, for the caller to log.
  private(set) var warnings: [Warning] = []
  private(set) var wantsHelp = false
  private(set) var wantsVersion = false
  /// The path of the configuration file, if the values came from one.
  private(set) var configFile: String?
  private let table: FlagTable

  struct Warning: Equatable, Sendable {
    let message: String
    let name: String
    let why: String

    func log(_ logger: Logger) { logger.warning("\(message)", metadata: ["name": "\(name)", "why": "\(why)"]) }
  }

  subscript(name: String) -> String? { values[name] }

  /// Returns a copy in which the flag `name` is not set.
  func without(_ name: String) -> FlagValues {
    var rest = self
    rest.values[name] = nil
    return rest
  }

  /// `arguments` excludes the program name. `environment` is the whole environment. `load` reads a configuration file.
  init(
    _ arguments: [String], environment: [String: String], table: FlagTable,
    load: (String) throws(FlagError) -> ConfigFile
  ) throws(FlagError) {
    self.table = table
    var line = try CommandLineFlags(arguments, table)
    wantsHelp = line.wantsHelp
    wantsVersion = line.wantsVersion
    if wantsHelp || wantsVersion { return }
    if let argument = line.arguments.first {
      throw FlagError(description: "error verifying flags, '\(argument)' is not a valid flag. See 'etcd --help'.")
    }
    if let path = line.values["config-file"] ?? environment[Flag.variable("config-file")], !path.isEmpty {
      try take(try load(path), path)
      line.values["config-file"] = nil
      for name in line.values.keys.sorted() {
        warn("flag is ignored: set it in the configuration file", "--\(name)", "--config-file is given")
      }
      warnAboutSafetyCritical(environment)
    } else {
      values = line.values
      try take(environment, shadowedBy: line.values)
    }
    for name in line.ignored { warn("flag has no effect", "--\(name)", "it is obsolete in etcd, too") }
    dropUnsetValues()
    try validate()
    let gates = try FeatureGates(values["feature-gates"] ?? "")
    try gates.apply(to: &values)
    warnings += gates.warnings
  }

  /// Drops the empty and zero values that configuration generators for etcd write to mean "not set".
  private mutating func dropUnsetValues() {
    for name in FlagTable.defaultWhenEmpty where values[name] == "" { values[name] = nil }
    for name in FlagTable.defaultWhenZero {
      guard let text = values[name], Flag.integer(text) == 0 || GoDuration(text)?.nanoseconds == 0 else { continue }
      values[name] = nil
    }
    if values["compaction-batch-limit"].flatMap(Flag.integer) ?? 0 < 0 { values["compaction-batch-limit"] = nil }
    guard let level = values["metrics"], level != "basic", level != "extensive" else { return }
    warn("flag has no effect", "--metrics", "'\(level)' is neither basic nor extensive")
    values["metrics"] = nil
  }

  /// A configuration file replaces all environment variables, as in etcd.
  private mutating func warnAboutSafetyCritical(_ environment: [String: String]) {
    for variable in environment.keys.sorted() where environment[variable] != "" {
      guard let flag = table.flag(variable: variable), FlagTable.isSafetyCritical(flag) else { continue }
      warn("environment variable is ignored: set it in the configuration file", variable, "--config-file is given")
    }
  }

  private mutating func warn(_ message: String, _ name: String, _ why: String) {
    warnings.append(Warning(message: message, name: name, why: why))
  }

  /// Reads the ETCD_ environment variables in sorted order.
  private mutating func take(_ environment: [String: String], shadowedBy line: [String: String]) throws(FlagError) {
    for variable in environment.keys.sorted() where variable.hasPrefix("ETCD_") {
      guard let value = environment[variable], !value.isEmpty else { continue }
      guard let flag = table.flag(variable: variable) else {
        if !FlagValues.isTool(variable) {
          warn("unrecognized environment variable", variable, "no flag has this name")
        }
        continue
      }
      if line[flag.name] != nil {
        warn(
          "recognized environment variable, but unused: shadowed by corresponding flag", variable,
          "--\(flag.name) is given")
        continue
      }
      guard flag.takes(value) else {
        throw FlagError(description: "error verifying flags, invalid value \"\(value)\" for \(variable): parse error")
      }
      values[flag.name] = value
    }
  }

  /// Environment variables of etcdctl and of Debian's packaging, which do not warrant a warning.
  private static func isTool(_ variable: String) -> Bool {
    variable.hasPrefix("ETCDCTL_") || variable == "ETCD_UNSUPPORTED_ARCH" || variable == "ETCD_VERSION"
  }

  private mutating func take(_ file: ConfigFile, _ path: String) throws(FlagError) {
    configFile = path
    if let line = file.secondDocumentLine { warn("ignored a second YAML document", path, "it starts in line \(line)") }
    for name in file.structuredKeys {
      guard table.flag(name) == nil else {
        throw FlagError(description: "error verifying flags, \(path): \(name) must be a value or a list of values")
      }
      warn("unknown key in the configuration file", name, "no flag has this name")
    }
    for setting in file.settings {
      let (name, value) = (setting.name, setting.value)
      guard let flag = table.flag(name) else {
        warn("unknown key in the configuration file", name, "no flag has this name")
        continue
      }
      // Templates write an empty string for a key that is not set.
      if value.isEmpty, flag.kind != .text { continue }
      let text =
        switch flag.kind {
        // etcd's file format gives durations in nanoseconds.
        case .duration where Int64(value) != nil && value != "0": value + "ns"
        // Helm writes large numbers as 8.589934592e+09.
        case .integer where Flag.integer(value) == nil:
          Double(value).flatMap(Int.init(exactly:)).map(String.init) ?? value
        case .boolean: ConfigFile.switchText(value)
        default: value
        }
      guard flag.takes(text) else {
        throw FlagError(
          description: "error verifying flags, \(path): invalid value \"\(value)\" for \(name): parse error")
      }
      values[flag.name] = text
    }
  }

  /// Warns about flags that have no effect, and rejects unsupported ones.
  private mutating func validate() throws(FlagError) {
    for flag in table.flags {
      guard let value = values[flag.name], !flag.isDefaultValue(value) else { continue }
      switch flag.meaning {
      case .used: break
      case .idle(let why): warn("flag has no effect", "--\(flag.name)", why)
      case .refused(let why): throw FlagError(description: "--\(flag.name) \(value): \(why)")
      }
    }
  }

  /// Whether the flag is given with a non-default value.
  func isSet(_ name: String) -> Bool {
    guard let value = values[name], let flag = table.flag(name) else { return false }
    return !flag.isDefaultValue(value)
  }

  func isOn(_ name: String) -> Bool { values[name].flatMap { Flag.boolean($0) } ?? false }

  func integer(_ name: String, in range: ClosedRange<Int>) throws(FlagError) -> Int? {
    guard let text = values[name] else { return nil }
    guard let value = Flag.integer(text), range.contains(value) else {
      throw FlagError(
        description: "--\(name) takes a number from \(range.lowerBound) to \(range.upperBound), not '\(text)'")
    }
    return value
  }

  func choice<T: RawRepresentable & CaseIterable>(_ name: String, _ type: T.Type) throws(FlagError) -> T?
  where T.RawValue == String {
    guard let text = values[name] else { return nil }
    guard let value = T(rawValue: text) else {
      let all = T.allCases.map(\.rawValue).joined(separator: ", ")
      throw FlagError(description: "--\(name) is one of \(all), not '\(text)'")
    }
    return value
  }

  func list(_ name: String) -> [String]? { values[name].map(FlagValues.parts) }

  /// Splits at commas, trims spaces and drops empty items.
  static func parts(_ text: String) -> [String] {
    text.split(separator: ",").compactMap { part in
      let start = part.drop { $0 == " " }
      guard let end = start.lastIndex(where: { $0 != " " }) else { return nil }
      return String(start[...end])
    }
  }
}
