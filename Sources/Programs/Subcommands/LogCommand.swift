// check, repair: verify a write-ahead log, and truncate a corrupt one.

import NeedletailMember
import NeedletailWAL

extension DatabaseCommand {
  static let logCheck = DatabaseCommand(
    name: "check", usage: "DIR", summary: "Verifies the write-ahead log and reports its contents",
    details: """
      Verifies every record, as the server does at startup, and changes nothing. A torn tail consists of unacknowledged
      writes left by a crash; the server truncates it at the next start. If acknowledged entries are corrupt, the server
      does not start, and this command reports which entries a repair would lose.
      """
  ) { line throws(Failure) in
    try line.expect(1)
    let care = try openLog(line.arguments[0])
    defer { care.close() }
    let findings = care.look()
    show(findings)
    if let failure = findings.failure { throw .failed("\(failure)") }
    print("\(line.arguments[0]): clean")
  }

  static let logRepair = DatabaseCommand(
    name: "repair", usage: "DIR [--lose-entries]", summary: "Truncates a corrupt log at the first corrupt record",
    details: """
      An intact log is not changed. For a corrupt log, the command reports which entries would be lost, and truncates
      the log only with --lose-entries. This can lose acknowledged writes. The removed data is kept in the WAL directory
      as torn-… and lost-….wal. If other members or a recent snapshot have the data, restore from them instead.
      """,
    flags: [.loseEntries]
  ) { line throws(Failure) in
    try line.expect(1)
    let care = try openLog(line.arguments[0])
    defer { care.close() }
    let findings = care.look()
    show(findings)
    guard let corruption = findings.corruption else {
      if let failure = findings.failure { throw .failed("truncating the log cannot repair this error: \(failure)") }
      return print("\(line.arguments[0]): clean, nothing to repair")
    }
    guard line.isOn(.loseEntries) else {
      throw .failed("\(corruption.file) is corrupt at \(corruption.offset); --lose-entries truncates the log there")
    }
    do {
      let report = try care.cut()
      for name in report.lost { print("set aside  \(name)") }
      if let torn = report.torn, !torn.copy.isEmpty { print("copied     \(torn.copy), \(torn.length) bytes") }
    } catch {
      throw .failed("\(error)")
    }
    print("\(line.arguments[0]): truncated at \(corruption.file) offset \(corruption.offset)")
  }

  private static func openLog(_ path: String) throws(Failure) -> LogCare {
    do { return try LogCare(path) } catch { throw .failed("\(error)") }
  }

  private static func show(_ findings: LogInspection) {
    if let report = findings.report {
      print("segments   \(report.segments), \(report.records) records")
    }
    print("entries    \(findings.entries)" + (findings.entries == 0 ? "" : range(findings)))
    print("database   holds entries up to \(findings.applied.index), term \(findings.applied.term)")
    if let torn = findings.report?.torn {
      print(
        "torn tail  \(torn.file) offset \(torn.offset), \(torn.length) bytes: \(torn.reason); never acknowledged, "
          + "the next start truncates it")
    }
    guard let corruption = findings.corruption else { return }
    print(
      "corrupt    \(corruption.file) offset \(corruption.offset): \(corruption.reason), at entry \(corruption.index); "
        + "the log held entries up to \(corruption.lastIndex)")
    if let lost = findings.lost {
      let count = lost.upperBound - lost.lowerBound + 1
      print("truncation loses entries \(lost.lowerBound) to \(lost.upperBound): at most \(count) acknowledged")
    } else {
      print("truncation loses nothing: the database holds all of these entries")
    }
  }

  private static func range(_ findings: LogInspection) -> String {
    ": \(findings.first.index), term \(findings.first.term), to \(findings.last.index), term \(findings.last.term)"
  }
}

extension Flag {
  fileprivate static let loseEntries = Flag(
    "lose-entries", isSwitch: true, "truncate the log, and lose all entries from the corruption on")
}
