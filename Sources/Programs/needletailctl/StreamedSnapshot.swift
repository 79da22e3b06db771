// snapshot save from a server that speaks only gRPC. The file holds the stream's bytes unchanged, as etcdctl's does.

import NeedletailClient
import NeedletailMember
import NeedletailMessages
import NeedletailSnapshot
import NeedletailSnapshotTools

final class StreamedSnapshot {
  private let path: String
  /// Opened at the first message, so that a rejected request leaves an earlier partial file alone.
  private var file: AtomicFile?
  private var failure: SnapshotError?
  private var bytes: UInt64 = 0
  private let bar = ProgressLine(verb: "saved")

  init(_ path: String) { self.path = path }

  /// Returns false, and does nothing, if the server speaks the native protocol.
  func save(from client: BlockingClient) throws(Failure) -> Bool {
    do throws(ClientError) {
      defer { bar.end() }
      guard try client.streamSnapshot(write) else { return false }
    } catch {
      file?.abandon()
      throw .client(error)
    }
    defer { file?.abandon() }
    if let failure { throw .unsaved(failure) }
    guard let file else { throw .message("the server sent nothing", status: ExitStatus.interrupted) }
    do throws(SnapshotError) {
      // Needletail behind a gRPC proxy sends its own format.
      let part = file.temporaryPath
      if EtcdSnapshot.isOne(part) { try EtcdSnapshot.checkDigest(part) } else { try SnapshotReader(part).verify() }
      try file.commit()
    } catch { throw .unsaved(error) }
    StandardOutput.write("Snapshot saved at \(path)\n")
    return true
  }

  private func write(_ part: SealedSnapshotPart) -> Bool {
    do throws(SnapshotError) {
      if file == nil { file = try AtomicFile(path) }
      try file?.write(part.blob)
    } catch {
      failure = error
      return false
    }
    bytes += UInt64(part.blob.count)
    bar.show(SnapshotProgress(entries: bytes, entriesInAll: bytes.addingClamped(part.remainingBytes), bytes: bytes))
    return true
  }
}
