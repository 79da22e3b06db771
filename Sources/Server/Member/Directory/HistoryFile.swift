// The history file, which holds a `HistoryRecord`. A missing or corrupt file means that the history is unknown.
import NeedletailSystem

/// Needs no lock: startup uses it first, and then a single server thread.
package struct HistoryFile: Sendable {
  private let directory: String

  /// `path` is the data directory.
  package init(in path: String) { directory = path + "/member" }

  init(memberDirectory: String) { directory = memberDirectory }

  package func load() -> HistoryRecord? {
    (try? MemberFile(directory + "/history").readAll(mebibytes: 1)).flatMap { HistoryRecord(bytes: $0) }
  }

  package func save(_ record: HistoryRecord) throws(RecoveryError) {
    try MemberFile.replace(directory + "/history", with: record.bytes)
  }
}

extension DataDirectory {
  package var history: HistoryRecord? { HistoryFile(in: path).load() }

  package func store(history: HistoryRecord) throws(RecoveryError) { try HistoryFile(in: path).save(history) }
}
