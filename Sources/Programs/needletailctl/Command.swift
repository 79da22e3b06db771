// The definition of a command, the table of all commands, and command lookup.

struct Command: Sendable {
  /// The words that name it, such as `endpoint status`.
  let words: [String]
  /// The arguments, as shown in the usage line.
  let usage: String
  let summary: String
  var details = ""
  var flags: [Flag] = []
  let run: @Sendable (ParsedLine) throws(Failure) -> Void

  var name: String { words.joined(separator: " ") }
  var allFlags: [Flag] { flags + GlobalOptions.flags }

  /// All commands, in the order of the help text.
  static let all: [Command] = [
    .get, .put, .del, .txn, .watch, .compaction, .leaseGrant, .leaseRevoke, .leaseTimeToLive, .leaseList,
    .leaseKeepAlive, .lock, .elect, .alarmList, .alarmDisarm, .memberList, .memberAdd, .memberRemove,
    .memberUpdate, .memberPromote, .moveLeader, .defrag, .checkPerf, .checkDatascale, .endpointStatus,
    .endpointHealth, .endpointHashKV, .authEnable, .authDisable, .authStatus, .userAdd, .userDelete, .userGet,
    .userList,
    .userPasswd, .userGrantRole, .userRevokeRole, .roleAdd, .roleDelete, .roleGet, .roleList, .roleGrantPermission,
    .roleRevokePermission, .snapshotSave, .snapshotStatus, .snapshotRestore, .snapshotExport, .load, .dump, .makeMirror,
    .completion, .options, .version,
  ]

  /// Runs if the arguments name no command. Prints the overview, or a group's commands if only the group is named.
  static let root = Command(
    words: [], usage: "", summary: "", flags: [Flag(.version, "print the version")]
  ) { line throws(Failure) in
    if line.isOn(.version) { return StandardOutput.write(VersionCommand.text) }
    let words = line.arguments.map { String(decoding: $0, as: UTF8.self) }
    StandardOutput.write(Help.overview(of: words == ["help"] ? all : try all(under: words)))
  }

  /// Commands that etcdctl does not have. They lose on an ambiguous prefix, so etcdctl's abbreviations keep their
  /// meaning.
  private static let own: Set<String> = ["load", "dump"]

  /// Returns the commands that begin with `words`. Each word may be abbreviated to an unambiguous prefix.
  static func all(under words: [String]) throws(Failure) -> [Command] {
    var found = all
    for (at, word) in words.enumerated() {
      let reaching = found.filter { $0.words.count > at }
      found = reaching.filter { $0.words[at] == word }
      if !found.isEmpty { continue }
      found = reaching.filter { $0.words[at].hasPrefix(word) }
      if Set(found.map { $0.words[at] }).count > 1 { found.removeAll { own.contains($0.words[at]) } }
      let names = Set(found.map { $0.words[at] }).sorted()
      guard names.count == 1, !word.isEmpty else {
        let hint = names.isEmpty || word.isEmpty ? "" : "; it may be \(names.joined(separator: ", "))"
        throw .message("unknown command \"\(words.joined(separator: " "))\" for \"needletailctl\"\(hint)")
      }
    }
    return found
  }

  /// Returns the command that `tokens` name and the remaining tokens. Returns nil if they name no command, or only a
  /// group.
  static func find(_ tokens: [[UInt8]]) throws(Failure) -> (command: Command, rest: [[UInt8]])? {
    var words: [String] = []
    var flags: [[UInt8]] = []
    var rest = tokens[...]
    while let token = rest.popFirst() {
      if token.first == UInt8(ascii: "-"), token.count > 1 {
        flags.append(token)
        // A global flag before the command may have its value in the next token.
        if GlobalOptions.takesNextToken(token), let value = rest.popFirst() { flags.append(value) }
        continue
      }
      let word = String(decoding: token, as: UTF8.self)
      if word == "help", words.isEmpty {
        return try find(flags + rest).map { ($0.command, [Array("--help".utf8)] + $0.rest) }
      }
      words.append(word)
      let found = try all(under: words)
      if let command = found.first(where: { $0.words.count == words.count }) { return (command, flags + rest) }
    }
    return nil
  }
}
