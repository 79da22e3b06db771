// readers: the processes that share a database file.

import NeedletailBackend

extension DatabaseCommand {
  static let readers = DatabaseCommand(
    name: "readers", usage: "PATH", summary: "Lists the processes that share a file, and what each holds back",
    details: """
      For a file that programs have opened shared, prints the writer and one line for each reader:

        OPEN    its open read transactions
        OLDEST  the transaction that the oldest of them sees
        BEHIND  the number of commits since then, or "restart" if they span several writers
        HELD    bytes that the writer cannot reuse because of this reader and no newer one, as of the last commit

      A reader with more than 32 concurrent transactions has several lines. The writer frees the pages of a dead reader
      before it grows the file, and otherwise within a second of updating. The command takes no lock.
      """
  ) { line throws(Failure) in
    try line.expect(1)
    let file = try file(in: line.arguments[0])
    let found: SharingReport?
    do throws(DatabaseError) { found = try SharingReport(path: file) } catch {
      throw .failed(
        FileLock.isShared(file) ? "\(file) \(SharingReport.conflict(at: file, DatabaseOptions()))" : "\(error)")
    }
    guard let report = found else {
      return print("\(file): \(FileLock.isInUse(file) ? "in use, but not shared" : "not in use")")
    }
    print("writer       " + (report.writer.map { "PID \($0.pid), \($0.command)\(note($0))" } ?? "none"))
    print("transaction  \(report.transaction)")
    print("readers      \(report.readers.count(where: \.isAlive))")
    guard !report.readers.isEmpty else { return }
    let readers = report.readers.sorted { $0.transactions.min() ?? .max < $1.transactions.min() ?? .max }
    print("")
    printTable([["PID", "OPEN", "OLDEST", "BEHIND", "HELD", "COMMAND"]] + readers.map { row($0, in: report) })
  }

  private static func note(_ process: SharingReport.Process) -> String {
    process.isLocal ? "" : " (in another PID namespace)"
  }

  private static func row(_ reader: SharingReport.Reader, in report: SharingReport) -> [String] {
    let oldest = reader.transactions.min()
    return [
      "\(reader.process.pid)", "\(reader.transactions.count)", oldest.map { "\($0)" } ?? "-",
      oldest.map { report.commits(since: $0).map { "\($0)" } ?? "restart" } ?? "-", "\(reader.heldBytes)",
      reader.process.command + note(reader.process) + (reader.isAlive ? "" : " (dead)"),
    ]
  }

  /// All columns but the last are aligned to the right.
  private static func printTable(_ rows: [[String]]) {
    let widths = rows[0].indices.dropLast().map { column in rows.map { $0[column].count }.max() ?? 0 }
    for row in rows {
      let numbers = zip(row, widths).map { $0.padded(to: $1, alignsRight: true) }
      print((numbers + row.suffix(1)).joined(separator: "  "))
    }
  }
}
