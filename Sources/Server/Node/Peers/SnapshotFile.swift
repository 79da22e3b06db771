// The file that a peer's snapshot is downloaded to.
import Glibc
import NeedletailMVCC
import NeedletailMember
import NeedletailRaft
import NeedletailSnapshot

final class SnapshotFile {
  /// The kernel would otherwise write a large download all at once, and the WAL's writes would wait behind it.
  private static let syncBytes = 4 << 20

  private let descriptor: Int32
  private var unsyncedBytes = 0

  init(_ path: String) throws(PeerError) {
    descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw PeerError("\(path): \(String(cString: strerror(errno)))") }
  }

  deinit { if descriptor >= 0 { close(descriptor) } }

  func write(_ chunk: SnapshotDownload.Chunk) throws(PeerError) {
    var done = 0
    while done < chunk.bytes.count {
      let offset = off_t(clamping: chunk.offset + UInt64(done))
      let count = chunk.bytes[done...].withUnsafeBytes { pwrite(descriptor, $0.baseAddress, $0.count, offset) }
      if count < 0, errno == EINTR { continue }
      guard count > 0 else { throw PeerError("write: \(String(cString: strerror(errno)))") }
      done += count
    }
    unsyncedBytes += done
    guard unsyncedBytes >= Self.syncBytes else { return }
    unsyncedBytes = 0
    guard fdatasync(descriptor) == 0 else { throw PeerError("sync: \(String(cString: strerror(errno)))") }
  }

  static func lastEntry(_ path: String) throws(PeerError) -> EntryID {
    let words: [UInt64]
    do { words = try SnapshotReader(path).header.words } catch { throw PeerError("\(error)") }
    return EntryID(term: words[StoreWord.appliedTerm], index: words[StoreWord.appliedIndex])
  }
}
