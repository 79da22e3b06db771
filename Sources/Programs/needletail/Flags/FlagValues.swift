// Flag values from the command line, the environment or the configuration file, with etcd's precedence. The command
// line overrides the environment, and a configuration file replaces both.
import Logging
import NeedletailMessages
import NeedletailSnapshot

struct FlagValues {
  private var values: [String: String] = [:]
  /// Warnings about ignored settings, for the caller to log.
  private(set) var warnings: [Warning] = []
  private(set) var wantsHelp = false
  private(set) var wantsVersion = false
  /// The path of the configuration file, if the values came from one.
  private(set) var configFile: String?
  /// Set if a restriction of peers is ignored, which matters only if a peer port is opened.
  private(set) var peerObjection: String?
  private let table: FlagTable

  struct Warning: Equatable, Sendable {
    let message: String
    let name: String
    let why: String

    func log(_ logger: Logger) { logger.warning("\(message)", metadata: ["name": "\(name)", "why": "\(why)"]) }
  }

  /// Nil if the flag is not given.
  subscript(flag: Flag) -> String? {
    assert(table.flag(flag.name) != nil, "\(flag) is in no group of the table")
    return values[flag.name]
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
    if let path = line.values[Flag.configFile.name] ?? environment[Flag.variable(Flag.configFile.name)], !path.isEmpty {
      try take(try load(path), path)
      line.values[Flag.configFile.name] = nil
      try ignore(line.values, environment, beside: path)
    } else {
      values = line.values
      try take(environment, shadowedBy: line.values)
    }
    for name in line.ignored { warn("flag has no effect", "--\(name)", "it is obsolete in etcd, too") }
    dropUnsetValues()
    try validate()
    let gates = try FeatureGates(text(.featureGates))
    try gates.apply(to: &values)
    warnings += gates.warnings
  }

  private mutating func dropUnsetValues() {
    for flag in table.flags where values[flag.name].map(flag.isUnset) == true { values[flag.name] = nil }
    guard let level = self[.metrics], level != "basic", level != "extensive" else { return }
    warn("flag has no effect", "--metrics", "'\(level)' is neither basic nor extensive")
    values[Flag.metrics.name] = nil
  }

  /// A configuration file replaces the command line and all environment variables, as in etcd.
  private mutating func ignore(
    _ line: [String: String], _ environment: [String: String], beside path: String
  ) throws(FlagError) {
    let remedy = "--config-file replaces all other settings, so set it in \(path)"
    for (name, value) in line.sorted(by: <) {
      if let flag = table.flag(name) { try checkIgnored(flag, value, "\(flag)", remedy) }
      warn("flag is ignored: set it in the configuration file", "--\(name)", "--config-file is given")
    }
    for (variable, value) in environment.sorted(by: <) where !value.isEmpty {
      guard let flag = table.flag(variable: variable) else { continue }
      // A service's unit supplies a default directory, which the file may replace.
      if flag != .dataDir || (self[flag] ?? "").isEmpty { try checkIgnored(flag, value, variable, remedy) }
      guard FlagTable.isSafetyCritical(flag) else { continue }
      warn("environment variable is ignored: set it in the configuration file", variable, "--config-file is given")
    }
  }

  /// Objects to an ignored restriction of access or data directory, unless the file has the same value.
  private mutating func checkIgnored(_ flag: Flag, _ value: String, _ source: String, _ remedy: String)
    throws(FlagError)
  {
    let isAboutPeers = FlagTable.peerRestrictions.contains(flag)
    guard isAboutPeers || FlagTable.clientRestrictions.contains(flag) || flag == .dataDir, !value.isEmpty,
      !flag.isDefaultValue(value)
    else { return }
    let isRepeated =
      flag.isSwitch ? isOn(flag) : Set(Self.parts(value)) == Set(list(flag)) || isSameFile(value, text(flag))
    if !isRepeated { try object(isAboutPeers: isAboutPeers, source, remedy) }
  }

  private mutating func object(isAboutPeers: Bool, _ source: String, _ remedy: String) throws(FlagError) {
    let objection = "\(source) would be ignored: \(remedy)"
    guard isAboutPeers else { throw FlagError(description: objection) }
    peerObjection = peerObjection ?? objection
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
    try checkUnknownKeys(file, path)
  }

  /// Any unknown key of a security section may be a restriction. Elsewhere, only another spelling of a flag is.
  private mutating func checkUnknownKeys(_ file: ConfigFile, _ path: String) throws(FlagError) {
    for key in file.securityKeys where table.flag(key.flag) == nil {
      try object(isAboutPeers: key.isAboutPeers, "\(path): the unknown key \(key.path)", "correct or remove it")
    }
    for setting in file.settings where table.flag(setting.name) == nil {
      let letters = ConfigFile.letters(setting.name)
      guard
        let flag = table.flags.first(where: { [$0.name, "etcd" + $0.name].map(ConfigFile.letters).contains(letters) })
      else { continue }
      let source = "\(path): the unknown key \(setting.name)"
      try checkIgnored(flag, ConfigFile.switchText(setting.value), source, "spell it \(flag.name)")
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

  /// The defaults, and the values of the given flags that have a destination.
  func options() throws(FlagError) -> ServerOptions {
    var options = ServerOptions.standard
    for flag in table.flags {
      if let text = values[flag.name] { try flag.store?(text, &options) }
    }
    return options
  }

  /// The given value, or the default.
  func text(_ flag: Flag) -> String { self[flag] ?? flag.standard }

  /// Whether the flag is given with a non-default value.
  func isSet(_ flag: Flag) -> Bool { !flag.isDefaultValue(text(flag)) }

  func isOn(_ flag: Flag) -> Bool { Bool(goSyntax: text(flag)) == true }

  func list(_ flag: Flag) -> [String] { FlagValues.parts(text(flag)) }

  /// Splits at commas, trims spaces and drops empty items.
  static func parts(_ text: String) -> [String] {
    text.split(separator: ",").compactMap { part in
      let start = part.drop { $0 == " " }
      guard let end = start.lastIndex(where: { $0 != " " }) else { return nil }
      return String(start[...end])
    }
  }
}
