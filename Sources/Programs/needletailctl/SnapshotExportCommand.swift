// snapshot export: converts a snapshot file to etcd's format.

import NeedletailMember
import NeedletailSnapshot
import NeedletailSnapshotTools
import NeedletailSystem

extension Command {
  static let snapshotExport = Command(
    words: ["snapshot", "export"], usage: "SNAPSHOT FILE", summary: "Converts a snapshot file to etcd's format",
    details: """
      Reads SNAPSHOT, a file from `snapshot save`, and creates FILE for `etcdutl snapshot restore` (etcd 3.4: `etcdctl
      snapshot restore`). No server is needed. Keys, retained history, the current revision, leases, users, roles and
      the authentication setting are exported. Members, alarms, authentication tokens and v2 keys are not.

      FILE must not exist. It appears, with mode 0600, only when it is complete and durable. Its directory needs free
      space for about twice the size of FILE, which is not compressed.
      """
  ) { line throws(Failure) in try SnapshotExportCommand.run(line) }
}

enum SnapshotExportCommand {
  static func run(_ line: ParsedLine) throws(Failure) {
    let paths = line.arguments.map { String(decoding: $0, as: UTF8.self) }
    guard paths.count == 2, !paths.contains("") else {
      throw .arguments("snapshot export expects two arguments, the snapshot and the file to create")
    }
    guard paths[1] != "-" else { throw .arguments("an export cannot be written to standard output: name a file") }
    let format = try GlobalOptions(line, connects: false).format
    let summary = try export(paths[0], to: paths[1])
    if summary.v2Nodes > 0 {
      printError("Warning: v2 keys are not exported; the snapshot has \(summary.v2Nodes), counting directories")
    }
    if summary.isAuthEnabled {
      printError("Authentication is enabled. Tokens are not exported: clients must authenticate again")
    }
    let (revision, size) = (summary.revision, summary.size)
    switch format {
    case .simple: StandardOutput.write("Snapshot of revision \(revision) exported to \(paths[1])\n")
    case .json: StandardOutput.write("{\"revision\":\(revision),\"totalSize\":\(size)}\n")
    case .fields: StandardOutput.write("\"Revision\" : \(revision)\n\"Size\" : \(size)\n")
    case .table:
      let row = ["\(revision)", SizeText.format(Int64(clamping: size))]
      StandardOutput.write(Table(headings: ["REVISION", "TOTAL SIZE"], rows: [row]).text)
    }
  }

  private static func export(_ snapshot: String, to path: String) throws(Failure) -> EtcdExport.Summary {
    let interruption = Interruption()
    var shown = EtcdExport.Stage.reading
    var bar = ProgressLine(verb: verb(shown))
    defer { bar.end() }
    do throws(SnapshotError) {
      return try EtcdExport.run(snapshot, to: path) { (stage, progress) in
        if stage != shown {
          bar.end()
          (shown, bar) = (stage, ProgressLine(verb: verb(stage)))
        }
        bar.show(progress)
        return !interruption.hasCome
      }
    } catch {
      guard error == .cancelled else { throw .message("\(error)") }
      throw .message("interrupted: \(path) was not created", status: ExitStatus.interrupted)
    }
  }

  private static func verb(_ stage: EtcdExport.Stage) -> String {
    switch stage {
    case .reading: "read"
    case .writing: "written"
    case .hashing: "hashed"
    }
  }
}
