// The file that a peer's snapshot is downloaded to.
import Glibc
import NeedletailMVCC
import NeedletailMember
import NeedletailSnapshot
import NeedletailThreads

final class SnapshotFile {
  private let descriptor: Int32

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
  }

  /// The last entry that the snapshot at `path` holds.
  static func appliedIndex(_ path: String) throws(PeerError) -> UInt64 {
    do { return try SnapshotReader(path).header.words[StoreWord.appliedIndex] } catch { throw PeerError("\(error)") }
  }
}

/// Performs the core's effects on that file, so that the consensus thread never waits for it.
final class SnapshotWriterThread: Sendable {
  enum Job: Sendable {
    case write(TransferID, SnapshotDownload.Chunk)
    case verify(TransferID)
    case discard
  }

  let path: String
  private let inbox: MemberInbox
  private let worker = Worker<Job>("snap-fetch", niceness: 10)

  init(_ path: String, _ inbox: MemberInbox) { (self.path, self.inbox) = (path, inbox) }

  func start() throws(ThreadError) { try worker.start { self.run() } }

  func stop() { worker.stop() }

  func post(_ job: Job) { worker.post(job) }

  private func run() {
    var file: SnapshotFile?
    while let jobs = worker.next() { for job in jobs { perform(job, &file) } }
  }

  private func perform(_ job: Job, _ file: inout SnapshotFile?) {
    switch job {
    case .write(let transfer, let chunk):
      var failure: String?
      do throws(PeerError) {
        if file == nil {
          inbox.status.storage.downloadBegun_ns.store(monotonicNanoseconds(), ordering: .relaxed)
          file = try SnapshotFile(path)
        }
        try file?.write(chunk)
      } catch {
        failure = error.description
      }
      inbox.deliver(.chunkWritten(transfer, failure: failure))
    case .verify(let transfer):
      file = nil
      inbox.deliver(.verified(transfer, Result { () throws(PeerError) in try SnapshotFile.appliedIndex(path) }))
    case .discard:
      file = nil
      unlink(path)
    }
  }
}
