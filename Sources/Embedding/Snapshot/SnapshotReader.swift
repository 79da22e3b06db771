// Reads a snapshot file record by record. The records are known to be complete only at the end of the file, where the
// totals and the digest are verified.

import Glibc
import NeedletailBackend

/// Reads and verifies a snapshot file sequentially.
///
/// Use a reader from one thread only. It buffers two frames and the longest value.
public final class SnapshotReader {
  /// The file's header.
  public var header: SnapshotHeader { frames.header }
  /// The SHA-256 digest of the file. Empty until the end has been read.
  public var digest: [UInt8] { frames.fileDigest }
  /// The number of bytes read so far.
  public var position: UInt64 { frames.position }
  /// The number of records read so far.
  public private(set) var entries: UInt64 = 0
  /// Is passed the size of each record that spans frames. If it returns false, `next` fails with `ENOMEM`.
  package var canAllocate: (Int) -> Bool = { _ in true }

  private let frames: FrameReader
  private let decompressor: Decompressor
  private let raw: UnsafeMutableRawBufferPointer
  private var rawCount = 0
  private var rawPosition = 0
  private var rawBytes: UInt64 = 0
  /// The number of records that began in the current frame, and the offset of the first.
  private var begun: UInt32 = 0
  private var firstRecord = SnapshotFrame.noRecord
  /// A record that spans frames is assembled here.
  private var assembled: [UInt8] = []
  private var lastKey: [UInt8] = []
  private var lastTree = -1
  private var treeEntries: [UInt64]
  private let headSize: Int
  private let keyMax: Int

  /// Opens the file and reads its header. Throws `notASnapshot`, `unsupportedVersion`, `damaged` or `io`.
  public convenience init(_ path: String) throws(SnapshotError) { try self.init(path, checksDigest: true) }

  /// Without `checksDigest`, the checksums of the header and the frames are still verified.
  package init(_ path: String, checksDigest: Bool) throws(SnapshotError) {
    frames = try FrameReader(path, checksDigest: checksDigest)
    decompressor = try Decompressor()
    headSize = SnapshotRecordHeader.size(frames.header.format)
    keyMax = SnapshotRecordHeader.keyMax(frames.header.format)
    treeEntries = [UInt64](repeating: 0, count: frames.header.trees.count)
    raw = .allocate(byteCount: SnapshotFrame.rawMax, alignment: 64)
  }

  deinit { raw.deallocate() }

  /// Reads the rest of the file and throws if any part is corrupt.
  public func verify(progress: ((SnapshotProgress) -> Bool)? = nil) throws(SnapshotError) {
    while try next({ (_, _, _) throws(SnapshotError) in }) {
      if let progress, entries % 4096 == 0, !progress(self.progress) { throw .cancelled }
    }
  }

  /// The progress so far.
  public var progress: SnapshotProgress {
    SnapshotProgress(entries: entries, entriesInAll: header.entries, bytes: position)
  }

  /// Calls `body` with the next record: its tree's index in `header.trees`, its key and its value.
  ///
  /// The bytes are valid only inside `body`. Returns false at the end, once the whole file has been verified.
  public func next(
    _ body: (_ tree: Int, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(SnapshotError) -> Void
  ) throws(SnapshotError) -> Bool {
    while rawPosition == rawCount {
      guard try nextFrame() else { return false }
    }
    if firstRecord == SnapshotFrame.noRecord { firstRecord = UInt32(rawPosition) }
    begun += 1
    // Fast path: the whole record is in this frame.
    let left = UnsafeRawBufferPointer(rebasing: raw[rawPosition..<rawCount])
    if left.count >= headSize {
      let head = SnapshotRecordHeader(left, header.format)
      let size = headSize + head.keyLength + head.valueLength
      if size <= left.count {
        rawPosition += size
        try take(head, UnsafeRawBufferPointer(rebasing: left[..<size]), body)
        return true
      }
    }
    try assemble(body)
    return true
  }

  private func damaged(_ damage: SnapshotError.Damage) -> SnapshotError {
    .damaged(damage, offset: frames.frameOffset)
  }

  /// Assembles a record that continues in later frames. The buffer grows with the bytes actually read, not with the
  /// length that the record's header claims.
  private func assemble(
    _ body: (Int, UnsafeRawBufferPointer, UnsafeRawBufferPointer) throws(SnapshotError) -> Void
  ) throws(SnapshotError) {
    assembled.removeAll(keepingCapacity: true)
    try gather(headSize)
    let head = assembled.withUnsafeBytes { SnapshotRecordHeader($0, header.format) }
    try check(head)
    let size = headSize + head.keyLength + head.valueLength
    guard canAllocate(size) else { throw .io(operation: "read", path: frames.path, errno: ENOMEM) }
    try gather(size)
    try assembled.withBytes { (bytes) throws(SnapshotError) in try take(head, bytes, body) }
    if assembled.capacity > 4 << 20 { assembled = [] }
  }

  private func gather(_ size: Int) throws(SnapshotError) {
    while assembled.count < size {
      if rawPosition == rawCount {
        guard try nextFrame() else { throw damaged(.records) }
      }
      let count = min(size - assembled.count, rawCount - rawPosition)
      assembled.append(contentsOf: UnsafeRawBufferPointer(rebasing: raw[rawPosition..<(rawPosition + count)]))
      rawPosition += count
    }
  }

  private func check(_ head: SnapshotRecordHeader) throws(SnapshotError) {
    guard head.tree < treeEntries.count, head.tree >= lastTree, head.keyLength >= 1, head.keyLength <= keyMax,
      head.valueLength <= Int(Int32.max)
    else { throw damaged(.records) }
  }

  private func take(
    _ head: SnapshotRecordHeader, _ bytes: UnsafeRawBufferPointer,
    _ body: (Int, UnsafeRawBufferPointer, UnsafeRawBufferPointer) throws(SnapshotError) -> Void
  ) throws(SnapshotError) {
    try check(head)
    let valueAt = headSize + head.keyLength
    let key = UnsafeRawBufferPointer(rebasing: bytes[headSize..<valueAt])
    if head.tree == lastTree {
      guard lastKey.withUnsafeBytes({ compareKeys($0, key) }) < 0 else { throw damaged(.records) }
    }
    lastTree = head.tree
    lastKey.removeAll(keepingCapacity: true)
    lastKey.append(contentsOf: key)
    treeEntries[head.tree] += 1
    entries += 1
    try body(head.tree, key, UnsafeRawBufferPointer(rebasing: bytes[valueAt...]))
  }

  /// Returns false at the end of the file.
  private func nextFrame() throws(SnapshotError) -> Bool {
    try checkFrame()
    guard let stored = try frames.next() else {
      try checkTotals()
      return false
    }
    rawCount = frames.frame.rawLength
    rawPosition = 0
    rawBytes += UInt64(rawCount)
    guard decompressor.decompress(stored, into: UnsafeMutableRawBufferPointer(rebasing: raw[..<rawCount])) else {
      throw damaged(.compression)
    }
    begun = 0
    firstRecord = SnapshotFrame.noRecord
    return true
  }

  /// Verifies the frame header's record count and first offset, which a reader that starts in mid-file relies on.
  private func checkFrame() throws(SnapshotError) {
    guard frames.frames > 0 else { return }
    guard frames.frame.records == begun, frames.frame.firstRecord == firstRecord else { throw damaged(.records) }
  }

  private func checkTotals() throws(SnapshotError) {
    guard let trailer = frames.trailer, trailer.entries == entries, trailer.rawBytes == rawBytes,
      zip(treeEntries, header.trees).allSatisfy({ $0 == $1.entries })
    else { throw damaged(.totals) }
  }
}
