// The file that a peer's snapshot is downloaded to.
import Glibc
import NeedletailMVCC
import NeedletailMember
import NeedletailRaft
import NeedletailSnapshot
import NeedletailSystem

final class SnapshotFile {
  /// The kernel would otherwise write a large download all at once, and the WAL's writes would wait behind it.
  private static let syncBytes = 4 << 20

  private let file: File<PeerError>
  private var unsyncedBytes = 0

  init(_ path: String) throws(PeerError) { file = try File(path, O_WRONLY | O_CREAT | O_TRUNC) }

  func write(_ chunk: SnapshotDownload.Chunk) throws(PeerError) {
    try file.write(chunk.bytes, at: Int(clamping: chunk.offset))
    unsyncedBytes += chunk.bytes.count
    guard unsyncedBytes >= Self.syncBytes else { return }
    unsyncedBytes = 0
    try file.sync()
  }

  static func lastEntry(_ path: String) throws(PeerError) -> EntryID {
    let words: [UInt64]
    do { words = try SnapshotReader(path).header.words } catch { throw PeerError("\(error)") }
    return EntryID(term: words[StoreWord.appliedTerm], index: words[StoreWord.appliedIndex])
  }
}
