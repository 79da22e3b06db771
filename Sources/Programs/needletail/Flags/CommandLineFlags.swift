// Parses the command line like Go's flag package, which etcd uses. A flag has one dash or two. Its value follows `=` or
// is the next argument, and a boolean flag needs none. Parsing stops at `--` or at the first argument that is not a
// flag.

import NeedletailMessages

struct CommandLineFlags {
  /// Keyed by canonical flag name.
  var values: [String: String] = [:]
  /// The arguments after the flags.
  private(set) var arguments: [String] = []
  /// The obsolete flags that were given.
  private(set) var ignored: [String] = []
  private(set) var wantsHelp = false
  private(set) var wantsVersion = false

  /// Flags of etcd 0.4, which etcd still accepts and ignores. A value can only follow `=`.
  private static let obsolete: Set = [
    "cluster-active-size", "cluster-remove-delay", "cluster-sync-interval", "config", "force", "max-result-buffer",
    "max-retry-attempts", "peer-election-timeout", "peer-heartbeat-interval", "retry-interval", "snapshot", "v", "vv",
    "test.coverprofile", "test.outputdir",
  ]

  init(_ words: [String], _ table: FlagTable) throws(FlagError) {
    var rest = words[...]
    while let word = rest.first {
      guard word.hasPrefix("-"), word != "-" else { break }
      rest = rest.dropFirst()
      if word == "--" { break }
      let body = word.dropFirst(word.hasPrefix("--") ? 2 : 1)
      guard let first = body.first, first != "-", first != "=" else {
        throw CommandLineFlags.misuse("bad flag syntax: \(word)")
      }
      let parts = body.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
      let name = String(parts.first ?? "")
      let value = parts.count == 2 ? String(parts[1]) : nil
      switch name {
      case "help", "h": wantsHelp = true
      case "version": wantsVersion = try CommandLineFlags.isOn(name, value)
      case _ where CommandLineFlags.obsolete.contains(name): ignored.append(name)
      default: try take(name, value, &rest, table)
      }
    }
    arguments = Array(rest)
  }

  private mutating func take(
    _ name: String, _ given: String?, _ rest: inout ArraySlice<String>, _ table: FlagTable
  ) throws(FlagError) {
    guard let flag = table.flag(name) else {
      let hint = table.nearest(name).map { "; did you mean --\($0)?" } ?? ""
      throw CommandLineFlags.misuse("flag provided but not defined: -\(name)\(hint)")
    }
    guard let value = given ?? (flag.isSwitch ? "true" : rest.popFirst()) else {
      throw CommandLineFlags.misuse("flag needs an argument: -\(name)")
    }
    guard flag.takes(value) else {
      throw CommandLineFlags.misuse(
        "invalid \(flag.isSwitch ? "boolean value" : "value") \"\(value)\" for \(flag.isSwitch ? "" : "flag ")-\(name): "
          + "parse error")
    }
    // etcd merges repeated --feature-gates. For every other flag the last value counts.
    let earlier = flag == .featureGates ? values[flag.name] : nil
    values[flag.name] = earlier.map { $0 + "," + value } ?? value
  }

  private static func isOn(_ name: String, _ value: String?) throws(FlagError) -> Bool {
    guard let isOn = Bool(goSyntax: value ?? "true") else {
      throw misuse("invalid boolean value \"\(value ?? "")\" for -\(name): parse error")
    }
    return isOn
  }

  private static func misuse(_ description: String) -> FlagError {
    FlagError(description: description, status: 2, showsUsage: true)
  }
}
