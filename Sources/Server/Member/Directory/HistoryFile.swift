// The history file, which holds a `HistoryRecord`. A missing or corrupt file means that the history is unknown.
import Glibc

/// Needs no lock: startup uses it first, and then a single server thread.
package struct HistoryFile: Sendable {
  private static var bytesMax: Int { 1 << 20 }

  private let directory: String

  /// `path` is the data directory.
  package init(in path: String) { directory = path + "/member" }

  init(memberDirectory: String) { directory = memberDirectory }

  package func load() -> HistoryRecord? {
    let descriptor = open(directory + "/history", O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return nil }
    defer { close(descriptor) }
    var status = stat()
    guard fstat(descriptor, &status) == 0, status.st_size <= Self.bytesMax else { return nil }
    var bytes = [UInt8](repeating: 0, count: Int(status.st_size))
    return read(descriptor, &bytes, bytes.count) == bytes.count ? HistoryRecord(bytes: bytes) : nil
  }

  package func save(_ record: HistoryRecord) throws(RecoveryError) {
    try DataDirectory.replace("history", in: directory, with: record.bytes)
  }
}

extension DataDirectory {
  package var history: HistoryRecord? { HistoryFile(in: path).load() }

  package func store(history: HistoryRecord) throws(RecoveryError) { try HistoryFile(in: path).save(history) }
}
