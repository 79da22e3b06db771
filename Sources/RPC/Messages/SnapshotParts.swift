// Converts a native Maintenance.Snapshot response to etcd's messages, and computes the next request.

extension SnapshotResponseView {
  /// etcd's largest blob.
  private static var blobMax: Int { 32 << 10 }

  /// The last response ends with the SHA-256 of all that precedes it.
  private static var digestBytes: Int { 32 }

  /// Splits the bytes into etcd's messages. As in etcd, `remainingBytes` is 0 in the last message of data, and the digest
  /// follows in a message of its own. Some clients stop reading there.
  package func forEachPart(_ body: (SealedSnapshotPart) -> Void) {
    func send(_ piece: Slice<UnsafeRawBufferPointer>, remaining: UInt64) {
      var part = SealedSnapshotPart()
      (part.header, part.version, part.remainingBytes) = (header, Version.cluster, remaining)
      part.blob = UnsafeRawBufferPointer(rebasing: piece)
      body(part)
    }
    let isLast = following == nil
    let later = isLast ? 0 : estimatedLaterBytes
    var data = blob.dropLast(isLast ? Self.digestBytes : 0)
    repeat {
      let piece = data.prefix(Self.blobMax)
      data = data.dropFirst(piece.count)
      send(piece, remaining: later.addingClamped(UInt64(data.count)))
    } while !data.isEmpty
    if isLast { send(blob.suffix(Self.digestBytes), remaining: 0) }
  }

  /// The server compresses while it sends, so the size is unknown until the end.
  private var estimatedLaterBytes: UInt64 {
    let entryBytes = (Double(offset) + Double(blob.count)) / Double(max(entries, 1))
    return UInt64(max(1, min(entryBytes * (Double(entriesInAll) - Double(entries)), 0x1p62)))
  }

  /// The next request. Nil after the last byte, at which the server releases the snapshot.
  package var following: SnapshotRequest? {
    var next = SnapshotRequest()
    next.snapshotID = snapshotID
    next.offset = offset.addingClamped(UInt64(blob.count))
    return fileBytes != 0 && next.offset >= fileBytes ? nil : next
  }
}
