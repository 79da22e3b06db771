// Written by `make generate` from proto/: a change belongs there.

/// Maintenance.Snapshot: a request for a chunk of a snapshot file (docs/internals/format-snapshot.md).
package struct SnapshotRequest: Equatable, Sendable {
  /// The snapshot to continue reading; 0 begins a new snapshot of the current store.
  package var snapshotID: UInt64 = 0
  /// The offset of the first requested byte.
  package var offset: UInt64 = 0
  /// The maximum number of bytes to return; 0 = the server's maximum for one response, which is 256 KiB.
  package var limit: UInt32 = 0
  /// The client has finished with this snapshot. The response has no data.
  package var isFinished = false

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: snapshotID = try reader.uint64(tag)
      case 2: offset = try reader.uint64(tag)
      case 3: limit = try reader.uint32(tag)
      case 4: isFinished = try reader.bool(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension SnapshotRequest: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: snapshotID)
    size += ProtoWriter.size(field: offset)
    size += ProtoWriter.size(field: limit)
    size += ProtoWriter.size(field: isFinished)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, snapshotID)
    writer.field(2, offset)
    writer.field(3, limit)
    writer.field(4, isFinished)
  }
}

package struct SnapshotResponseView {
  /// The response header. Its revision is the revision of the snapshot.
  package var header = ResponseHeader()
  package var snapshotID: UInt64 = 0
  /// The offset of the data in the file.
  package var offset: UInt64 = 0
  /// The requested number of bytes, or fewer at the end of the file.
  package var blob = UnsafeRawBufferPointer(start: nil, count: 0)
  /// The server's progress: the number of records produced so far, and the total number.
  package var entries: UInt64 = 0
  package var entriesInAll: UInt64 = 0
  /// The length of the file, or 0 until the server has reached its end.
  package var fileBytes: UInt64 = 0

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      case 2: snapshotID = try reader.uint64(tag)
      case 3: offset = try reader.uint64(tag)
      case 4: blob = try reader.bytes(tag)
      case 5: entries = try reader.uint64(tag)
      case 6: entriesInAll = try reader.uint64(tag)
      case 7: fileBytes = try reader.uint64(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension SnapshotResponseView: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: header)
    size += ProtoWriter.size(field: snapshotID)
    size += ProtoWriter.size(field: offset)
    size += ProtoWriter.size(field: blob)
    size += ProtoWriter.size(field: entries)
    size += ProtoWriter.size(field: entriesInAll)
    size += ProtoWriter.size(field: fileBytes)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
    writer.field(2, snapshotID)
    writer.field(3, offset)
    writer.field(4, blob)
    writer.field(5, entries)
    writer.field(6, entriesInAll)
    writer.field(7, fileBytes)
  }
}

/// etcd's SnapshotResponse, which contains the next chunk of the file.
package struct SealedSnapshotPart {
  /// The response header, which identifies the responding member and the store revision.
  package var header = ResponseHeader()
  /// The number of bytes of the file after this chunk, or 0 until that number is known.
  package var remainingBytes: UInt64 = 0
  package var blob = UnsafeRawBufferPointer(start: nil, count: 0)
  /// The release that produced the snapshot.
  package var version = ""

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      case 2: remainingBytes = try reader.uint64(tag)
      case 3: blob = try reader.bytes(tag)
      case 4: version = try reader.string(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension SealedSnapshotPart: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: header)
    size += ProtoWriter.size(field: remainingBytes)
    size += ProtoWriter.size(field: blob)
    size += ProtoWriter.size(field: version)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
    writer.field(2, remainingBytes)
    writer.field(3, blob)
    writer.field(4, version)
  }
}
