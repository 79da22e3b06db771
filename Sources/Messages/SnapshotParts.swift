// Converts a native Maintenance.Snapshot response to etcd's messages, and computes the next request.

extension SnapshotResponseView {
  /// etcd's largest blob.
  private static var blobMax: Int { 32 << 10 }

  /// Splits the bytes into etcd's messages.
  package func forEachPart(_ body: (SealedSnapshotPart) -> Void) {
    var rest = blob
    while !rest.isEmpty {
      let piece = UnsafeRawBufferPointer(rebasing: rest.prefix(SnapshotResponseView.blobMax))
      rest = UnsafeRawBufferPointer(rebasing: rest[piece.count...])
      var part = SealedSnapshotPart()
      part.header = header
      part.version = Version.cluster
      part.blob = piece
      let end = offset.addingClamped(UInt64(blob.count - rest.count))
      part.remainingBytes = fileBytes > end ? fileBytes - end : 0
      body(part)
    }
  }

  /// The next request. Nil after the last byte, at which the server releases the snapshot.
  package var following: SnapshotRequest? {
    var next = SnapshotRequest()
    next.snapshotID = snapshotID
    next.offset = offset.addingClamped(UInt64(blob.count))
    return fileBytes != 0 && next.offset >= fileBytes ? nil : next
  }
}
