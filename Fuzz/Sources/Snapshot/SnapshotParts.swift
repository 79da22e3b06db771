// A snapshot file taken apart: what its checksums cover, to be changed and packed again.

import Glibc

@testable import NeedletailBackend
@testable import NeedletailSnapshot

struct SnapshotParts {
  private var header: [UInt8]
  /// Records as they are before compression.
  private var records: [UInt8]
  private var entries: UInt64

  static let sound: SnapshotParts = {
    var header = SnapshotHeader()
    header.snapshotID = 1
    header.storeID = 2
    header.transaction = 3
    header.pageSize = 512
    header.trees = [.init(name: "a", entries: 12), .init(name: "b", entries: 12)]
    var records: [UInt8] = []
    for tree in 0..<2 {
      for i in 0..<12 {
        let key = Array("key-\(100 + i)".utf8)
        let value = [UInt8](repeating: UInt8(i), count: i == 7 ? 900 : 10 + i)
        var head = [UInt8](repeating: 0, count: SnapshotRecordHeader.size())
        head.withUnsafeMutableBytes {
          SnapshotRecordHeader(tree: tree, keyLength: key.count, valueLength: value.count).encode(into: $0)
        }
        records += head + key + value
      }
    }
    return SnapshotParts(header: header.encoded(), records: records, entries: 24)
  }()

  private static let numbers: [UInt64] = [
    0, 1, 47, 48, 49, 511, 512, 513, 65536, 0x7FFF, 0xFFFF, 1 << 31, .max >> 32, 1 << 62, 1 << 63, .max >> 1, .max,
  ]

  mutating func change(_ input: inout Input) {
    let kind = input.byte()
    let isHeader = kind & 0x80 != 0
    let count = isHeader ? header.count : records.count
    guard count > 16 else { return }
    let at = Int(input.number(2)) % (count - 8)
    let value = kind & 0x40 == 0 ? input.number(4) : Self.numbers[Int(input.byte()) % Self.numbers.count]
    let width = [1, 2, 4, 8][Int(kind & 3)]
    switch kind >> 2 & 7 {
    case 0 where !isHeader: records.removeSubrange(at..<min(records.count, at + Int(input.byte())))
    case 1 where !isHeader: records += records[at...].prefix(Int(input.number(2)))
    case 2: entries = value
    default:
      for i in 0..<width {
        let byte = UInt8(truncatingIfNeeded: value >> (8 * UInt64(i)))
        if isHeader { header[at + i] = byte } else { records[at + i] = byte }
      }
    }
  }

  /// One frame and the trailer, everything as it should be but for what was changed.
  func packed() -> [UInt8] {
    var file = header
    let size = file.count - 4
    let seed = file.withUnsafeBytes { checksum($0[..<size]) }
    file.withUnsafeMutableBytes { $0.put(seed, size) }
    do {
      var frame = [UInt8](repeating: 0, count: SnapshotFrame.headerSize + Compressor.bound(records.count))
      let used = try frame.withUnsafeMutableBytes { (frame) throws -> Int in
        let room = UnsafeMutableRawBufferPointer(rebasing: frame[SnapshotFrame.headerSize...])
        let size = try records.withUnsafeBytes { try Compressor(.standard).compress($0, into: room) }
        SnapshotFrame(
          number: 0, rawLength: records.count, storedLength: size, firstRecord: 0, records: begun,
          dataChecksum: checksum(UnsafeRawBufferPointer(room)[..<size])
        ).encode(into: frame, seed: seed)
        return SnapshotFrame.headerSize + size
      }
      file += frame[..<used]
      let trailer = SnapshotTrailer(
        frames: 1, entries: entries, rawBytes: UInt64(records.count),
        fileBytes: UInt64(file.count + SnapshotTrailer.size))
      file += trailer.encodedStart()
      let digest = try Digest()
      try file.withUnsafeBytes { try digest.update($0) }
      return file + (try digest.value())
    } catch {
      preconditionFailure("\(error)")
    }
  }

  /// As many records as a reader will count.
  private var begun: UInt32 {
    var count: UInt32 = 0
    var at = 0
    while at + SnapshotRecordHeader.size() <= records.count {
      let head = records.withUnsafeBytes { SnapshotRecordHeader(UnsafeRawBufferPointer(rebasing: $0[at...])) }
      at += SnapshotRecordHeader.size() + head.keyLength + head.valueLength
      count += 1
    }
    return count
  }
}
