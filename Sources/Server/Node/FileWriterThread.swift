// Performs the core's effects on a snapshot's download and on the history file, so that the consensus thread never waits for them.
import Glibc
import NeedletailMember
import NeedletailSystem

final class FileWriterThread: Sendable {
  enum Job: Sendable {
    case write(TransferID, SnapshotDownload.Chunk)
    case verify(TransferID)
    case discard
    case saveHistory(HistoryRecord)
  }

  let downloadPath: String
  private let history: HistoryFile
  private let inbox: MemberInbox
  private let worker = Worker<Job>("snap-fetch", niceness: 10)

  init(_ directory: DataDirectory, _ inbox: MemberInbox) {
    (downloadPath, history, self.inbox) = (
      SnapshotInstall(directory).downloadPath, HistoryFile(in: directory.path), inbox
    )
  }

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
          file = try SnapshotFile(downloadPath)
        }
        try file?.write(chunk)
      } catch {
        failure = error.description
      }
      inbox.deliver(.chunkWritten(transfer, failure: failure))
    case .verify(let transfer):
      file = nil
      inbox.deliver(.verified(transfer, Result { () throws(PeerError) in try SnapshotFile.lastEntry(downloadPath) }))
    case .discard:
      file = nil
      unlink(downloadPath)
    case .saveHistory(let record):
      var failure: String?
      do { try history.save(record) } catch { failure = error.description }
      inbox.deliver(.historySaved(failure: failure))
    }
  }
}
