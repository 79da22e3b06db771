// Generates a snapshot file on demand from a pinned reader, for a transfer.
//
// The same pinned data always yields the same bytes, so the stream can seek backwards. It periodically records a resume
// point: a frame's offset, the position in its first record, and the digest's state. To repeat earlier bytes, it restarts
// at the last such point before them. An interrupted transfer thus resumes without the snapshot being stored anywhere.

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

/// Not thread-safe. Its reader stays pinned from `init` to `deinit`, and the database must stay open that long.
package final class SnapshotStream {
  private let source: PinnedEntries
  private let encoder: SnapshotEncoder
  /// The current record's place.
  private var tree = 0
  private var cursor: Cursor
  private var hasRecord = false

  private enum Stage { case header, frames, end }
  private var stage = Stage.header
  /// Invariant: positions ascend, and the first point is at the first frame.
  private var points: [Point] = []
  private var pointStride: UInt32 = 1
  /// The limit on resume points. When it is reached, every other point is dropped.
  private static let pointsMax = 1024

  /// A resume point.
  private struct Point {
    var totals: SnapshotEncoder.Totals
    var tree: Int
    /// The stored key of the record in which the frame begins. Empty if no record is left.
    var key: [UInt8]
    var recordOffset: Int
  }

  /// Pins the published snapshot of `database`.
  package init(_ database: Database, prepare: SnapshotPreparation = { _ in nil }) throws(SnapshotError) {
    do { source = try PinnedEntries(database) } catch { throw .database(error) }
    encoder = try SnapshotEncoder(source.header, level: .fast, prepare: prepare)
    cursor = source.view.tree(TreeID(0)).cursor()
  }

  package var header: SnapshotHeader { encoder.header }
  package var progress: SnapshotProgress { encoder.progress }
  /// The number of bytes produced, which is the offset of the next piece.
  package var position: UInt64 { encoder.totals.bytes }
  /// True once the trailer has been returned.
  package var isAtEnd: Bool { stage == .end }

  /// The next piece of the file: the header, a frame or the trailer. Valid until the next call; nil at the end.
  package func next() throws(SnapshotError) -> UnsafeRawBufferPointer? {
    switch stage {
    case .header:
      stage = .frames
      do throws(DatabaseError) {
        tree = 0
        cursor = source.view.tree(TreeID(0)).cursor()
        try take(try cursor.first())
      } catch { throw .database(error) }
      return try encoder.headerPiece()
    case .frames:
      try recordResumePoint()
      do throws(DatabaseError) {
        while hasRecord, !encoder.isFrameFull {
          if encoder.copyRecord() { try take(try cursor.next()) }
        }
      } catch { throw .database(error) }
      if let frame = try encoder.framePiece() { return frame }
      stage = .end
      return try encoder.trailerPiece()
    case .end: return nil
    }
  }

  /// Loads the record at the cursor. If there is none, it loads the first record of the next non-empty tree.
  private func take(_ isFound: Bool) throws(DatabaseError) {
    hasRecord = false
    var found = isFound
    while !found, tree + 1 < header.trees.count {
      tree += 1
      cursor = source.view.tree(TreeID(UInt8(tree))).cursor()
      found = try cursor.first()
    }
    guard found else { return }
    let (key, value) = try cursor.entry
    encoder.beginRecord(tree: tree, key, value)
    hasRecord = true
  }

  // MARK: Seeking

  private func recordResumePoint() throws(SnapshotError) {
    let frames = encoder.totals.frames
    guard frames % pointStride == 0, frames > (points.last?.totals.frames ?? 0) || points.isEmpty else { return }
    let key: [UInt8]
    do { key = hasRecord ? Array(try cursor.key) : [] } catch { throw .database(error) }
    points.append(Point(totals: try encoder.totals.copy(), tree: tree, key: key, recordOffset: encoder.recordOffset))
    guard points.count >= Self.pointsMax else { return }
    pointStride *= 2
    points.removeAll { $0.totals.frames % pointStride != 0 }
  }

  /// Seeks so that `next` returns the piece that holds byte `offset`, or an earlier one. Reaching `offset` then costs
  /// O(frames between two points).
  package func seek(to offset: UInt64) throws(SnapshotError) {
    encoder.discardFrame()
    guard let point = points.last(where: { $0.totals.bytes <= offset }) else {
      encoder.totals = SnapshotEncoder.Totals(digest: try Digest())
      stage = .header
      return
    }
    encoder.totals = try point.totals.copy()
    (stage, tree, hasRecord) = (.frames, point.tree, false)
    cursor = source.view.tree(TreeID(UInt8(tree))).cursor()
    guard !point.key.isEmpty else { return }
    do throws(DatabaseError) {
      _ = try point.key.withBytes { (key) throws(DatabaseError) in try cursor.seek(key) }
      try take(true)
    } catch { throw .database(error) }
    encoder.recordOffset = point.recordOffset
  }
}
