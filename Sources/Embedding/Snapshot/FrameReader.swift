// Reads a snapshot file frame by frame. It verifies everything that needs no decompression: headers, checksums, frame
// order, the trailer and the file's digest.

import NeedletailBackend
import NeedletailSystem

/// Not thread-safe. Buffers one frame.
final class FrameReader {
  let header: SnapshotHeader
  /// The last frame read.
  private(set) var frame = SnapshotFrame(
    number: 0, rawLength: 0, storedLength: 0, firstRecord: 0, records: 0, dataChecksum: 0)
  /// The number of verified bytes, which is the end offset of the last frame read.
  private(set) var position: UInt64
  /// The start offset of the last frame read, or of the trailer.
  private(set) var frameOffset: UInt64 = 0
  private(set) var frames: UInt32 = 0
  /// Nil until the end has been read.
  private(set) var trailer: SnapshotTrailer?
  private(set) var fileDigest: [UInt8] = []
  var path: String { file.path }
  private let file: File<SnapshotError>
  private let seed: UInt32
  private let digest: Digest
  private let checksDigest: Bool
  private let stored: UnsafeMutableRawBufferPointer

  init(_ path: String, checksDigest: Bool = true) throws(SnapshotError) {
    let file = try File<SnapshotError>(path)
    var bytes = try file.read(SnapshotHeader.startSize)
    guard let size = try bytes.withBytes(SnapshotHeader.size) else { throw .notASnapshot(path: path) }
    bytes += try file.read(size - bytes.count)
    guard bytes.count == size else { throw .damaged(.truncated, offset: 0) }
    digest = try Digest()
    try digest.update(bytes)
    header = try bytes.withBytes(SnapshotHeader.init)
    (seed, position, self.checksDigest) = (bytes.withBytes { $0.u32(size - 4) }, UInt64(size), checksDigest)
    self.file = file
    stored = .allocate(byteCount: Compressor.bound(SnapshotFrame.rawMax), alignment: 64)
  }

  deinit { stored.deallocate() }

  /// The compressed bytes of the next frame, valid until the next call. Returns nil once the whole file is verified.
  func next() throws(SnapshotError) -> UnsafeRawBufferPointer? {
    if trailer != nil { return nil }
    frameOffset = position
    let damaged = { (damage: SnapshotError.Damage) in SnapshotError.damaged(damage, offset: self.frameOffset) }
    let bytes = try file.read(SnapshotFrame.headerSize)
    guard bytes.count == SnapshotFrame.headerSize else { throw damaged(.truncated) }
    if bytes.withUnsafeBytes({ SnapshotTrailer.isTrailer($0) }) {
      try finish(bytes)
      return nil
    }
    // Only the last frame is shorter than the others.
    guard frames == 0 || frame.rawLength == SnapshotFrame.rawMax,
      let found = bytes.withUnsafeBytes({ SnapshotFrame($0, number: frames, seed: seed) })
    else { throw damaged(.frameHeader) }
    let data = UnsafeMutableRawBufferPointer(rebasing: stored[..<found.storedLength])
    guard try file.read(into: data) == data.count else { throw damaged(.truncated) }
    guard checksum(UnsafeRawBufferPointer(data)[...]) == found.dataChecksum else { throw damaged(.frameData) }
    try digest.update(bytes)
    try digest.update(UnsafeRawBufferPointer(data))
    frame = found
    frames += 1
    position += UInt64(bytes.count + data.count)
    return UnsafeRawBufferPointer(data)
  }

  private func finish(_ start: [UInt8]) throws(SnapshotError) {
    let expected = try file.read(Digest.size)
    guard expected.count == Digest.size else { throw .damaged(.truncated, offset: frameOffset) }
    let found = start.withUnsafeBytes { SnapshotTrailer($0) }
    try digest.update(start)
    let value = checksDigest ? try digest.value() : expected
    guard value == expected else { throw .damaged(.digest, offset: frameOffset) }
    position += UInt64(SnapshotTrailer.size)
    guard found.frames == frames, found.fileBytes == position else { throw .damaged(.totals, offset: frameOffset) }
    if checksDigest { try checkSeal(expected) }
    fileDigest = expected
    trailer = found
  }

  /// Only a seal may follow the trailer. A file that came over etcd's protocol has one.
  private func checkSeal(_ fileDigest: [UInt8]) throws(SnapshotError) {
    let padding = SnapshotSeal.padding(position)
    let seal = try file.read(padding + Digest.size + 1)
    if seal.isEmpty { return }
    let (zeros, digest) = ([UInt8](repeating: 0, count: padding), try digest.copy())
    try digest.update(fileDigest + zeros)
    guard seal == zeros + (try digest.value()) else { throw .damaged(.trailingBytes, offset: position) }
  }
}

/// Finds the intact prefix of a partly saved snapshot file.
package enum PartialSnapshot {
  /// Returns the snapshot's header and the end offset of its last intact frame, or nil if there is nothing to resume.
  package static func sound(_ path: String) -> (header: SnapshotHeader, bytes: UInt64)? {
    guard let reader = try? FrameReader(path) else { return nil }
    while (try? reader.next()) != nil {}
    // The file may be complete and lack only its rename. It then resumes at its trailer.
    return (reader.header, reader.trailer == nil ? reader.position : reader.frameOffset)
  }
}
