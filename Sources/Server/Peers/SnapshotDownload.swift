// Another member's snapshot as it comes, part by part, and the file that it becomes.
import Glibc
import NeedletailMessages

final class SnapshotDownload {
  private let descriptor: Int32
  /// What to ask for next; nil: it is whole.
  private(set) var next: SnapshotRequest? = SnapshotRequest()
  private var snapshotID: UInt64 = 0

  /// Has the other member let go of the snapshot, for which it keeps all pages that are replaced; nil where it has begun none.
  var last: SnapshotRequest? {
    guard snapshotID != 0 else { return nil }
    var request = SnapshotRequest()
    (request.snapshotID, request.isFinished) = (snapshotID, true)
    return request
  }

  init(_ path: String) throws(PeerFrameError) {
    descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw PeerFrameError("\(path): \(String(cString: strerror(errno)))") }
  }

  deinit { if descriptor >= 0 { close(descriptor) } }

  /// The other member's answer.
  func take(_ body: some Sequence<UInt8>) throws(PeerFrameError) {
    let result: Result<SnapshotRequest?, PeerFrameError> = [UInt8](body).withUnsafeBytes { bytes in
      guard let part = try? SnapshotResponseView(bytes) else {
        return .failure(PeerFrameError("malformed snapshot chunk"))
      }
      snapshotID = part.snapshotID
      guard write(part.blob, at: part.offset) else {
        return .failure(PeerFrameError("write: \(String(cString: strerror(errno)))"))
      }
      return .success(part.following)
    }
    next = try result.get()
  }

  private func write(_ blob: UnsafeRawBufferPointer, at offset: UInt64) -> Bool {
    var done = 0
    while done < blob.count, let start = blob.baseAddress {
      let count = pwrite(descriptor, start + done, blob.count - done, off_t(clamping: offset + UInt64(done)))
      if count < 0, errno == EINTR { continue }
      guard count > 0 else { return false }
      done += count
    }
    return true
  }
}
