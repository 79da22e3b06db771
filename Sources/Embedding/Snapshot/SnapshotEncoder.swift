// Turns records into the pieces of a snapshot file, with one frame in memory: the header, the frames and the trailer.
//
// The same records always yield the same bytes, because frames have a fixed length and the compressor is deterministic.

import Glibc
import NeedletailBackend

/// Changes the entries of one tree on their way into a snapshot. It must keep their order.
package struct EntryRewrite {
  let tree: String
  let head: (UnsafeRawBufferPointer, inout [UInt8]) -> Int

  /// For a stored key, `head` appends the new key and any bytes that go before the value. It returns that key's length.
  package init(tree: String, head: @escaping (UnsafeRawBufferPointer, inout [UInt8]) -> Int) {
    (self.tree, self.head) = (tree, head)
  }
}

/// Lets a server add its metadata to a snapshot's header, and convert its content.
package typealias SnapshotPreparation = (inout SnapshotHeader) -> EntryRewrite?

/// Not thread-safe. Each piece is valid until the next one is requested.
final class SnapshotEncoder {
  /// The pieces so far.
  struct Totals {
    var bytes: UInt64 = 0
    var frames: UInt32 = 0
    var entries: UInt64 = 0
    var rawBytes: UInt64 = 0
    var digest: Digest

    /// The digest is a reference.
    func copy() throws(SnapshotError) -> Totals {
      var copy = self
      copy.digest = try digest.copy()
      return copy
    }
  }

  let header: SnapshotHeader
  /// May be set between two frames, to repeat the pieces from there.
  var totals: Totals
  /// The bytes of the current record that are already in frames.
  var recordOffset = 0

  private let headerBytes: [UInt8]
  private let seed: UInt32
  private let rewrite: EntryRewrite?
  private let rewrittenTree: Int?
  private let compressor: Compressor
  private let raw: UnsafeMutableRawBufferPointer
  private let stored: UnsafeMutableRawBufferPointer
  /// The current record. `head` is all that precedes `value`.
  private var head: [UInt8] = []
  private var value = UnsafeRawBufferPointer(start: nil, count: 0)
  /// The current frame: its bytes in `raw`, and the records that begin in it.
  private var used = 0
  private var firstRecord = SnapshotFrame.noRecord
  private var records: UInt32 = 0

  /// `contents` is the header of an `EntrySource`.
  init(_ contents: SnapshotHeader, level: Compressor.Level, prepare: SnapshotPreparation) throws(SnapshotError) {
    totals = Totals(digest: try Digest())
    compressor = try Compressor(level)
    var header = contents
    header.snapshotID = .random(in: 1...UInt64.max)
    header.takenAt_s = UInt64(max(0, time(nil)))
    let rewrite = prepare(&header)
    (self.header, self.rewrite, rewrittenTree) = (header, rewrite, header.trees.firstIndex { $0.name == rewrite?.tree })
    headerBytes = header.encoded()
    seed = headerBytes.withUnsafeBytes { $0.u32($0.count - 4) }
    raw = .allocate(byteCount: SnapshotFrame.rawMax, alignment: 64)
    stored = .allocate(byteCount: SnapshotFrame.headerSize + Compressor.bound(SnapshotFrame.rawMax), alignment: 64)
  }

  deinit {
    raw.deallocate()
    stored.deallocate()
  }

  var progress: SnapshotProgress {
    SnapshotProgress(entries: totals.entries, entriesInAll: header.entries, bytes: totals.bytes)
  }

  // MARK: Records

  /// `value` must stay valid until `copyRecord` has returned true.
  func beginRecord(tree: Int, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) {
    (self.value, recordOffset) = (value, 0)
    let headerSize = SnapshotRecordHeader.size()
    head.removeAll(keepingCapacity: true)
    head.append(contentsOf: repeatElement(0, count: headerSize))
    var keyLength = key.count
    if tree == rewrittenTree, let rewrite { keyLength = rewrite.head(key, &head) } else { head.append(contentsOf: key) }
    let valueLength = head.count - headerSize - keyLength + value.count
    let start = SnapshotRecordHeader(tree: tree, keyLength: keyLength, valueLength: valueLength)
    head.withUnsafeMutableBytes { start.encode(into: $0) }
  }

  /// Copies as much of the current record as fits in the frame, which must not be full. True if the record is complete.
  func copyRecord() -> Bool {
    if recordOffset == 0 {
      if firstRecord == SnapshotFrame.noRecord { firstRecord = UInt32(used) }
      records += 1
    }
    if recordOffset < head.count {
      let offset = recordOffset
      head.withUnsafeBytes { copy($0[offset...]) }
    }
    if recordOffset >= head.count { copy(value[(recordOffset - head.count)...]) }
    return recordOffset == head.count + value.count
  }

  private func copy(_ rest: Slice<UnsafeRawBufferPointer>) {
    let part = UnsafeRawBufferPointer(rebasing: rest.prefix(raw.count - used))
    UnsafeMutableRawBufferPointer(rebasing: raw[used...]).copyMemory(from: part)
    used += part.count
    recordOffset += part.count
  }

  var isFrameFull: Bool { used == raw.count }

  /// Forgets the records since the last frame.
  func discardFrame() { (used, firstRecord, records) = (0, SnapshotFrame.noRecord, 0) }

  // MARK: Pieces

  func headerPiece() throws(SnapshotError) -> UnsafeRawBufferPointer {
    try totals.digest.update(headerBytes)
    return piece(headerBytes)
  }

  /// Ends the current frame. Nil if it is empty.
  func framePiece() throws(SnapshotError) -> UnsafeRawBufferPointer? {
    guard used > 0 else { return nil }
    defer { discardFrame() }
    let room = UnsafeMutableRawBufferPointer(rebasing: stored[SnapshotFrame.headerSize...])
    let size = try compressor.compress(UnsafeRawBufferPointer(rebasing: raw[..<used]), into: room)
    let frame = SnapshotFrame(
      number: totals.frames, rawLength: used, storedLength: size, firstRecord: firstRecord, records: records,
      dataChecksum: checksum(UnsafeRawBufferPointer(room)[..<size]))
    frame.encode(into: stored, seed: seed)
    let bytes = UnsafeRawBufferPointer(rebasing: stored[..<(SnapshotFrame.headerSize + size)])
    try totals.digest.update(bytes)
    totals.frames += 1
    totals.entries += UInt64(records)
    totals.rawBytes += UInt64(used)
    totals.bytes += UInt64(bytes.count)
    return bytes
  }

  func trailerPiece() throws(SnapshotError) -> UnsafeRawBufferPointer {
    let trailer = SnapshotTrailer(
      frames: totals.frames, entries: totals.entries, rawBytes: totals.rawBytes,
      fileBytes: totals.bytes + UInt64(SnapshotTrailer.size))
    let start = trailer.encodedStart()
    try totals.digest.update(start)
    return piece(start + (try totals.digest.value()))
  }

  private func piece(_ bytes: [UInt8]) -> UnsafeRawBufferPointer {
    // The largest file header is smaller than the frame buffer, and so is the trailer.
    precondition(bytes.count <= stored.count)
    stored.copyBytes(from: bytes)
    totals.bytes += UInt64(bytes.count)
    return UnsafeRawBufferPointer(rebasing: stored[..<bytes.count])
  }
}
