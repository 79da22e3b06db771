// Downloads a snapshot over gRPC, where it is one stream that cannot be resumed.

import NeedletailMessages

extension BlockingClient {
  /// Passes the snapshot of the first endpoint to `take`, which returns false to stop the download. The socket is not
  /// read while `take` runs, so a slow disk slows the server down. `timeout` applies to each message.
  ///
  /// Returns false, without a request, if the server speaks the native protocol: `readSnapshot` then applies.
  package func streamSnapshot(_ take: @escaping (SealedSnapshotPart) -> Bool) throws(ClientError) -> Bool {
    var outcome: Result<Bool, ClientError>?
    var due = deadline
    let call = StreamCall(.snapshot, endpoint: 0) { [dispatcher] in
      if dispatcher.slots[0].connection?.isTranslated == true { return [[]] }
      outcome = .success(false)
      dispatcher.hasNews = true
      return []
    } received: { [self] body in
      guard outcome == nil else { return }
      do throws(ClientError) {
        let part = try decode(body) { bytes throws(ProtoError) in try SealedSnapshotPart(bytes) }
        if !take(part) { outcome = .success(true) }
      } catch { outcome = .failure(error) }
      due = deadline
    } ended: { error in
      if error == .server(.notProcessed) { return true }
      outcome = outcome ?? .failure(error)
      return false
    }
    dispatcher.open(call)
    defer { dispatcher.close(call) }
    while outcome == nil, Instant.now < due { dispatcher.step(until: due) }
    guard let outcome else { throw .deadlineExceeded("") }
    if call.isComplete, case .failure(.disconnected) = outcome { return true }
    return try outcome.get()
  }
}
