// Downloads a snapshot over the native protocol, with pipelined requests. Chunks are delivered in order.

import NeedletailMessages

/// One chunk of a snapshot.
package struct SnapshotPiece {
  package var snapshotID: UInt64 = 0
  package var offset: UInt64 = 0
  package var bytes: [UInt8] = []
  package var entries: UInt64 = 0
  package var entriesInAll: UInt64 = 0
  /// Whether the file ends with this chunk.
  package var isLast = false
  /// The store revision of the snapshot.
  package var revision: Int64 = 0

  init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    let view = try SnapshotResponseView(message)
    snapshotID = view.snapshotID
    offset = view.offset
    bytes = [UInt8](view.blob)
    entries = view.entries
    entriesInAll = view.entriesInAll
    isLast = view.fileBytes > 0 && view.offset.addingClamped(UInt64(view.blob.count)) == view.fileBytes
    revision = view.header.revision
  }
}

extension BlockingClient {
  /// Half of a response limit leaves room for the other fields.
  private var pieceBytes: UInt32 { UInt32(max(1, min(256 << 10, (dispatcher.limits.responseBytesMax ?? .max) / 2))) }
  private static var pipelineDepth: Int { 4 }

  /// Downloads the snapshot `snapshotID` from `offset` to its end, or by default a new snapshot. `take` gets the chunks
  /// in order, and returns false to stop. A later call can resume after the last chunk that the caller kept.
  ///
  /// `timeout` applies to each request, and a request is retried if its connection is lost. Throws `server` with
  /// `notFound` if the server has released the snapshot.
  package func readSnapshot(
    _ snapshotID: UInt64 = 0, from offset: UInt64 = 0, _ take: (SnapshotPiece) -> Bool
  ) throws(ClientError) {
    var id = snapshotID
    var next = offset
    var wanted = offset
    // Keyed by the requested offset.
    var responses: [UInt64: Result<[UInt8], ClientError>] = [:]
    var isOver = false
    defer { isOver = true }
    func ask() {
      var request = SnapshotRequest()
      request.snapshotID = id
      request.offset = next
      request.limit = pieceBytes
      let at = next
      next += UInt64(pieceBytes)
      dispatcher.submit(
        Operation(.snapshot, body: request.encoded(), kind: .read, deadline: deadline) { result in
          if !isOver { responses[at] = result }
        })
    }
    ask()
    while true {
      guard let response = responses.removeValue(forKey: wanted) else {
        dispatcher.step(until: .never)
        continue
      }
      let piece = try decode(try response.get()) { bytes throws(ProtoError) in try SnapshotPiece(bytes) }
      id = piece.snapshotID
      guard piece.offset == wanted, piece.isLast || piece.bytes.count == Int(pieceBytes) else {
        throw .protocolViolation("a snapshot response does not match the requested range")
      }
      guard take(piece) else { return }
      if piece.isLast { break }
      wanted += UInt64(piece.bytes.count)
      while next < wanted + UInt64(BlockingClient.pipelineDepth) * UInt64(pieceBytes) { ask() }
    }
    release(id)
  }

  /// Lets the server release the snapshot now. It would otherwise do so later by itself.
  private func release(_ id: UInt64) {
    var request = SnapshotRequest()
    request.snapshotID = id
    request.isFinished = true
    var isDone = false
    dispatcher.submit(
      Operation(.snapshot, body: request.encoded(), kind: .read, deadline: deadline) { _ in isDone = true })
    while !isDone { dispatcher.step(until: .never) }
  }
}
