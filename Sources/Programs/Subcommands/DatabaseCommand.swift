// `needletail db …` and `needletail wal …`: offline commands that inspect and repair a server's files.

import Glibc
import NeedletailBackend
import NeedletailSystem
import NeedletailMessages
import NeedletailSnapshot

/// A subcommand: its name, help, flags and implementation.
package struct DatabaseCommand: Sendable {
  enum Failure: Error {
    /// The command line is wrong: exit status 2.
    case usage(String)
    /// The operation failed or found corruption: exit status 1.
    case failed(String)
    /// The requested key does not exist: exit status 3.
    case missing(String)
  }

  package let name: String
  let usage: String
  let summary: String
  let details: String
  var flags: [Flag] = []
  let run: @Sendable (Line) throws(Failure) -> Void

  package struct Group: Sendable {
    package let word: String
    let title: String
    let notes: String
    let commands: [DatabaseCommand]

    package static let all = [database, log]

    static let database = Group(
      word: "db", title: "Read, inspect, copy, restore, import and export database files.",
      notes: """
            PATH is a database file, or a directory with member/db, data.ntdb or data.mdb in it. PATH is never modified.
            A running server locks its database, and only dump-page can read a locked file. For a running server, use
            needletailctl snapshot save for a copy and /metrics for statistics. Its background scrub verifies the file.
            If programs share the file, check, import and backup --skip-damaged cannot run beside a sole writer,
            or during a writer's turn.
            get, check, backup, compact and export read a file of an earlier release as it is, and import converts it.
            stats and dump-page reject it. To convert it yourself, run compact.
        """,
      commands: [get, check, stats, readers, dumpPage, backup, compact, restore, importDump, exportDump])

    static let log = Group(
      word: "wal", title: "Check a write-ahead log, or truncate a corrupt one.",
      notes: """
            DIR is the data directory of a stopped server.
        """,
      commands: [logCheck, logRepair])

    /// Runs the subcommand in `arguments`, which exclude the group's name. Returns the exit status.
    package func run(_ arguments: [String]) -> Int32 { DatabaseCommand.run(arguments, self) }
  }

  private static func run(_ arguments: [String], _ group: Group) -> Int32 {
    guard let name = arguments.first, name != "help", name != "-h", name != "--help" else {
      print(help(group), terminator: "")
      return 0
    }
    guard let command = group.commands.first(where: { $0.name == name }) else {
      printError("needletail \(group.word): unknown command '\(name)'; see needletail \(group.word) --help")
      return 2
    }
    return command.run(Array(arguments.dropFirst()), behind: "needletail \(group.word)")
  }

  /// `program` is the command line before this command's name, for help and error messages.
  package func run(_ arguments: [String], behind program: String) -> Int32 {
    do throws(Failure) {
      let line = try Line(arguments, self)
      if line.wantsHelp {
        print(help(behind: program), terminator: "")
      } else {
        try run(line)
      }
      return 0
    } catch {
      switch error {
      case .usage(let why):
        printError("\(program) \(name): \(why)\nusage: \(program) \(name) \(usage)")
        return 2
      case .failed(let why):
        printError("\(program) \(name): \(why.escapingControls)")
        return 1
      case .missing(let why):
        printError("\(program) \(name): \(why)")
        return 3
      }
    }
  }

  private static func help(_ group: Group) -> String {
    let width = group.commands.map(\.name.count).max() ?? 0
    let lines = group.commands.map { "  needletail \(group.word) \($0.name.padded(to: width))  \($0.summary)\n" }
    return """
      \(group.title)

      Usage:

      """ + lines.joined() + """

        \(group.notes)

          Exit status: 0 on success, 1 on corruption or another failure, 2 on invalid arguments.
          Run needletail \(group.word) COMMAND --help for details.

        """
  }

  private func help(behind program: String) -> String {
    var text = "\(summary)\n\nUsage:\n  \(program) \(name) \(usage)\n\n\(details)\n"
    guard !flags.isEmpty else { return text }
    text += "\nFlags:\n"
    let width = flags.map(\.name.count).max() ?? 0
    for flag in flags {
      text += "  --\(flag.name.padded(to: width))  \(flag.help)"
      text += flag.standard.isEmpty ? "\n" : " (default: \(flag.standard))\n"
    }
    return text
  }
}

extension DatabaseCommand {
  /// A subcommand's parsed arguments and flags.
  struct Line {
    private(set) var arguments: [String] = []
    private var values: [String: [String]] = [:]
    private(set) var wantsHelp = false

    init(_ words: [String], _ command: DatabaseCommand) throws(Failure) {
      var rest = words[...]
      while let word = rest.popFirst() {
        if word == "--" {
          arguments += rest
          break
        } else if word == "--help" || word == "-h" {
          wantsHelp = true
        } else if word.hasPrefix("--") {
          let parts = word.dropFirst(2).split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
          let name = String(parts.first ?? "")
          guard let flag = command.flags.first(where: { $0.name == name }) else {
            throw .usage("unknown flag '\(word)'")
          }
          guard let value = parts.count == 2 ? String(parts[1]) : flag.isSwitch ? "true" : rest.popFirst() else {
            throw .usage("--\(name) needs a value")
          }
          guard !flag.isSwitch || Bool(goSyntax: value) != nil else {
            throw .usage("--\(name) takes true or false, not '\(value)'")
          }
          values[name, default: []].append(value)
        } else {
          arguments.append(word)
        }
      }
    }

    subscript(flag: Flag) -> String? { all(flag).last }

    /// The values of a flag that may be repeated.
    func all(_ flag: Flag) -> [String] { values[flag.name] ?? [] }

    func isOn(_ flag: Flag) -> Bool { self[flag].flatMap { Bool(goSyntax: $0) } ?? false }

    /// Requires exactly `count` arguments.
    func expect(_ count: Int) throws(Failure) {
      guard arguments.count == count else {
        throw .usage(arguments.count < count ? "arguments are missing" : "too many arguments")
      }
    }

    func pageSize(_ flag: Flag) throws(Failure) -> Int? {
      guard let text = self[flag] else { return nil }
      guard let size = Int(text), (try? PageGeometry(pageSize: size)) != nil else {
        throw .usage("--page-size takes a power of two from 512 to 65536, not '\(text)'")
      }
      return size
    }
  }

  static let pageSizeFlag = Flag("page-size", "page size of the new file in bytes, 512 to 65536 (default: unchanged)")

  /// Unless `immutable` is set, such an open attaches to a shared file as a reader.
  static func reading(immutable: Bool = false) -> DatabaseOptions {
    var options = DatabaseOptions()
    (options.readOnly, options.immutable, options.create) = (true, immutable, false)
    return options
  }

  /// Reads a file of any version as it is.
  static func entries(of file: String, immutable: Bool = false) throws(Failure) -> any EntrySource {
    let options = reading(immutable: immutable)
    do { return try openEntries(file, options) } catch { throw failure(error, opening: file, options) }
  }

  /// Converts an old file, or copies it for a reader, unless `options` forbid that.
  static func open(file: String, _ options: DatabaseOptions) throws(Failure) -> Database {
    let bar = ProgressLine("converted")
    defer { bar.end() }
    var options = options
    options.conversionProgress = { entries, total in
      bar.show(entries: entries, of: total)
      // A warning may follow.
      if entries == total { bar.end() }
    }
    do { return try Database.open(file, options) } catch { throw failure(error, opening: file, options) }
  }

  /// The engine's message for a file in use speaks of its API.
  static func failure(_ error: DatabaseError, opening file: String, _ options: DatabaseOptions) -> Failure {
    if case .corrupt = error, OldDatabase.version(ofFileAt: file) != nil {
      return .failed(
        "\(file) has an old format: \(error). Save the intact pages with needletail db backup --skip-damaged, and restore them"
      )
    }
    guard case .inUse = error else { return .failed("\(error)") }
    guard !FileLock.isShared(file) else { return .failed("\(file) \(SharingReport.conflict(at: file, options))") }
    return .failed(
      "\(file) is in use by another process. Stop it first. For a running server, use "
        + "needletailctl snapshot save for a copy and /metrics for statistics.")
  }
}

extension DatabaseCommand.Failure: SystemFailure {
  init(_ error: SystemError) { self = .failed(error.description) }
}

/// The title is a verb, such as "imported".
extension ProgressLine {
  func show(_ progress: SnapshotProgress) -> Bool {
    show("\(progress.percent) % \(title), \(progress.entries) of \(progress.entriesInAll) entries")
    return true
  }

  func show(entries: UInt64, of total: UInt64? = nil) {
    show("\(entries)\(total.map { " of \($0)" } ?? "") entries \(title)")
  }
}
