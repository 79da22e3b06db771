// Generates a snapshot file on demand from a pinned reader, with at most one frame in memory.
//
// The same pinned data always yields the same bytes: records are in tree order, frames have a fixed length, and the
// compressor is deterministic. The stream can therefore seek backwards. It periodically records a resume point: a
// frame's offset, the position in its first record, and the digest's state. To repeat earlier bytes, it restarts at the
// last such point before them. An interrupted transfer thus resumes without the snapshot being stored anywhere.

import CNeedletail
import Glibc
import NeedletailBackend

/// The progress of writing or reading a snapshot.
public struct SnapshotProgress: Sendable, Equatable {
  /// The number of entries processed so far.
  public var entries: UInt64 = 0
  /// The total number of entries.
  public var entriesInAll: UInt64 = 0
  /// The number of file bytes processed so far.
  public var bytes: UInt64 = 0

  /// Creates a progress value, for example to test a callback.
  public init(entries: UInt64 = 0, entriesInAll: UInt64 = 0, bytes: UInt64 = 0) {
    self.entries = entries
    self.entriesInAll = entriesInAll
    self.bytes = bytes
  }

  /// Clamped to 100, because both counts may come from an untrusted file.
  package var percent: Int {
    entriesInAll == 0 ? 100 : Int(min(100, Double(entries) / Double(entriesInAll) * 100))
  }
}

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

/// Not thread-safe. Its reader stays pinned from `init` to `deinit`, and the database must stay open that long.
package final class SnapshotStream {
  package let header: SnapshotHeader
  private let headerBytes: [UInt8]
  private let seed: UInt32
  let database: Database
  private let reader: ReaderHandle
  private let view: SnapshotView
  private let rewrite: EntryRewrite?
  private let rewrittenTree: Int?
  private let compressor: Compressor
  private let raw: UnsafeMutableRawBufferPointer
  private let stored: UnsafeMutableRawBufferPointer

  /// The current record. `head` is all that precedes `value`, and `recordOffset` counts its bytes that are already in frames.
  private var tree = 0
  private var cursor: Cursor
  private var head: [UInt8] = []
  private var value = UnsafeRawBufferPointer(start: nil, count: 0)
  private var recordOffset = 0

  /// The number of bytes produced, which is the offset of the next piece.
  package private(set) var position: UInt64 = 0
  private var frames: UInt32 = 0
  private var entries: UInt64 = 0
  private var rawBytes: UInt64 = 0
  private var digest: Digest
  private enum Stage { case header, frames, trailer, end }
  private var stage = Stage.header
  /// Invariant: positions ascend, and the first point is at the first frame.
  private var points: [Point] = []
  private var pointStride: UInt32 = 1
  /// The limit on resume points. When it is reached, every other point is dropped.
  private static let pointsMax = 1024

  /// A resume point.
  private struct Point {
    var position: UInt64
    var frames: UInt32
    var entries: UInt64
    var rawBytes: UInt64
    var digest: Digest
    var tree: Int
    /// The stored key of the record in which the frame begins. Empty if no record is left.
    var key: [UInt8]
    var recordOffset: Int
  }

  /// Pins the published snapshot of `database`.
  package init(
    _ database: Database, prepare: SnapshotPreparation = { _ in nil }
  ) throws(SnapshotError) {
    do { reader = try database.makeReader() } catch { throw .database(error) }
    self.database = database
    view = reader.pinAtPath()
    raw = .allocate(byteCount: SnapshotFrame.rawMax, alignment: 64)
    stored = .allocate(
      byteCount: SnapshotFrame.headerSize + Compressor.bound(SnapshotFrame.rawMax), alignment: 64)
    var header = Self.header(database, view)
    let rewrite = prepare(&header)
    (self.header, self.rewrite, rewrittenTree) = (header, rewrite, header.trees.firstIndex { $0.name == rewrite?.tree })
    headerBytes = header.encoded()
    seed = headerBytes.withUnsafeBytes { $0.u32($0.count - 4) }
    cursor = view.tree(TreeID(0)).cursor()
    do throws(SnapshotError) {
      do { try view.checkOpen() } catch { throw .database(error) }
      digest = try Digest()
      compressor = try Compressor()
    } catch {
      // `deinit` does not run for a partly initialized object.
      raw.deallocate()
      stored.deallocate()
      reader.free()
      throw error
    }
  }

  deinit {
    raw.deallocate()
    stored.deallocate()
    reader.free()
  }

  private static func header(_ database: Database, _ view: SnapshotView) -> SnapshotHeader {
    var header = SnapshotHeader()
    header.snapshotID = .random(in: 1...UInt64.max)
    header.storeID = database.identifier
    header.transaction = view.transaction
    header.takenAt_s = UInt64(max(0, time(nil)))
    header.pageSize = database.pageSize
    header.words = view.words
    header.trees = view.treeNames.enumerated().map { i, name in
      SnapshotHeader.Tree(name: name, entries: view.tree(TreeID(UInt8(i))).count)
    }
    return header
  }

  package var progress: SnapshotProgress {
    SnapshotProgress(entries: entries, entriesInAll: header.entries, bytes: position)
  }

  /// True once the trailer has been returned.
  package var isAtEnd: Bool { stage == .end }

  // MARK: Pieces

  /// The next piece of the file: the header, a frame or the trailer. Valid until the next call; nil at the end.
  package func next() throws(SnapshotError) -> UnsafeRawBufferPointer? {
    switch stage {
    case .header:
      stage = .frames
      try firstRecord()
      return try give(headerBytes)
    case .frames:
      try recordResumePoint()
      if let frame = try nextFrame() { return frame }
      stage = .trailer
      return try next()
    case .trailer:
      stage = .end
      let trailer = SnapshotTrailer(
        frames: frames, entries: entries, rawBytes: rawBytes, fileBytes: position + UInt64(SnapshotTrailer.size))
      let start = trailer.encodedStart()
      try start.withBytes { (bytes) throws(SnapshotError) in try digest.update(bytes) }
      return given(start + (try digest.value()))
    case .end: return nil
    }
  }

  private func give(_ bytes: [UInt8]) throws(SnapshotError) -> UnsafeRawBufferPointer {
    try bytes.withBytes { (bytes) throws(SnapshotError) in try digest.update(bytes) }
    return given(bytes)
  }

  private func given(_ bytes: [UInt8]) -> UnsafeRawBufferPointer {
    // The largest file header is smaller than the frame buffer, and so is the trailer.
    precondition(bytes.count <= stored.count)
    stored.copyBytes(from: bytes)
    position += UInt64(bytes.count)
    return UnsafeRawBufferPointer(rebasing: stored[..<bytes.count])
  }

  private func nextFrame() throws(SnapshotError) -> UnsafeRawBufferPointer? {
    var used = 0
    var first = SnapshotFrame.noRecord
    var begun: UInt32 = 0
    while used < raw.count, !head.isEmpty {
      if recordOffset == 0 {
        if first == SnapshotFrame.noRecord { first = UInt32(used) }
        begun += 1
      }
      used += copyRecord(to: UnsafeMutableRawBufferPointer(rebasing: raw[used...]))
      if recordOffset == head.count + value.count { try nextRecord() }
    }
    guard used > 0 else { return nil }
    let room = UnsafeMutableRawBufferPointer(rebasing: stored[SnapshotFrame.headerSize...])
    let size = try compressor.compress(UnsafeRawBufferPointer(rebasing: raw[..<used]), into: room)
    let frame = SnapshotFrame(
      number: frames, rawLength: used, storedLength: size, firstRecord: first, records: begun,
      dataChecksum: checksum(UnsafeRawBufferPointer(room)[..<size]))
    frame.encode(into: stored, seed: seed)
    let bytes = UnsafeRawBufferPointer(rebasing: stored[..<(SnapshotFrame.headerSize + size)])
    try digest.update(bytes)
    frames += 1
    entries += UInt64(begun)
    rawBytes += UInt64(used)
    position += UInt64(bytes.count)
    return bytes
  }

  /// Copies as much of the current record as fits in `out`.
  private func copyRecord(to out: UnsafeMutableRawBufferPointer) -> Int {
    var copied = 0
    if recordOffset < head.count {
      copied = min(out.count, head.count - recordOffset)
      out.copyBytes(from: head[recordOffset..<(recordOffset + copied)])
    }
    let start = recordOffset + copied - head.count
    if start >= 0, copied < out.count, start < value.count {
      let count = min(out.count - copied, value.count - start)
      UnsafeMutableRawBufferPointer(rebasing: out[copied...]).copyMemory(
        from: UnsafeRawBufferPointer(rebasing: value[start..<(start + count)]))
      copied += count
    }
    recordOffset += copied
    return copied
  }

  // MARK: Records

  private func firstRecord() throws(SnapshotError) {
    tree = 0
    cursor = view.tree(TreeID(0)).cursor()
    let found: Bool
    do { found = try cursor.first() } catch { throw .database(error) }
    try take(found)
  }

  private func nextRecord() throws(SnapshotError) {
    let found: Bool
    do { found = try cursor.next() } catch { throw .database(error) }
    try take(found)
  }

  /// Loads the record at the cursor. If there is none, it loads the first record of the next non-empty tree.
  private func take(_ isFound: Bool) throws(SnapshotError) {
    recordOffset = 0
    do throws(DatabaseError) {
      var found = isFound
      while !found, tree + 1 < header.trees.count {
        tree += 1
        cursor = view.tree(TreeID(UInt8(tree))).cursor()
        found = try cursor.first()
      }
      head.removeAll(keepingCapacity: true)
      value = UnsafeRawBufferPointer(start: nil, count: 0)
      guard found else { return }
      let key: UnsafeRawBufferPointer
      (key, value) = try cursor.entry
      appendHead(key)
    } catch {
      throw .database(error)
    }
  }

  private func appendHead(_ key: UnsafeRawBufferPointer) {
    let headerSize = SnapshotRecordHeader.size()
    head.append(contentsOf: repeatElement(0, count: headerSize))
    var keyLength = key.count
    if tree == rewrittenTree, let rewrite { keyLength = rewrite.head(key, &head) } else { head.append(contentsOf: key) }
    let valueLength = head.count - headerSize - keyLength + value.count
    let start = SnapshotRecordHeader(tree: tree, keyLength: keyLength, valueLength: valueLength)
    head.withUnsafeMutableBytes { start.encode(into: $0) }
  }

  // MARK: Seeking

  private func recordResumePoint() throws(SnapshotError) {
    guard frames % pointStride == 0, frames > (points.last?.frames ?? 0) || points.isEmpty else { return }
    let key: [UInt8]
    do { key = head.isEmpty ? [] : Array(try cursor.key) } catch { throw .database(error) }
    points.append(
      Point(
        position: position, frames: frames, entries: entries, rawBytes: rawBytes, digest: try digest.copy(), tree: tree,
        key: key, recordOffset: recordOffset))
    guard points.count >= Self.pointsMax else { return }
    pointStride *= 2
    points.removeAll { $0.frames % pointStride != 0 }
  }

  /// Seeks so that `next` returns the piece that holds byte `offset`, or an earlier one. Reaching `offset` then costs
  /// O(frames between two points).
  package func seek(to offset: UInt64) throws(SnapshotError) {
    guard let point = points.last(where: { $0.position <= offset }) else {
      position = 0
      frames = 0
      entries = 0
      rawBytes = 0
      digest = try Digest()
      stage = .header
      return
    }
    position = point.position
    frames = point.frames
    entries = point.entries
    rawBytes = point.rawBytes
    digest = try point.digest.copy()
    stage = .frames
    tree = point.tree
    cursor = view.tree(TreeID(UInt8(tree))).cursor()
    guard !point.key.isEmpty else {
      head.removeAll(keepingCapacity: true)
      return
    }
    do throws(DatabaseError) {
      _ = try point.key.withBytes { (key) throws(DatabaseError) in try cursor.seek(key) }
    } catch { throw .database(error) }
    try take(true)
    recordOffset = point.recordOffset
  }
}
