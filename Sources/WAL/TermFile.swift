/// The state that a member must retain even if its log is corrupt. It is a small file next to the segments, written
/// when the term changes or a segment begins. A member that has never had peers records only the segment.
///
/// The record is stored in two blocks, so that one torn write or one corrupt sector loses nothing.
///
///     0   8   the magic number
///     8   8   the number of writes
///     16  8   `term`
///     24  16  the term and the index of `promised`
///     40  8   `generation`
///     48  4   the checksum of the bytes before it. A file may have zeros from here on.
///     56  8   `withholding_ns`
///     64  4   the checksum of the bytes before it, or 0 if `withholding_ns` is 0
package struct TermFile: Equatable, Sendable {
  /// The member has given no vote or acknowledgement in a later term.
  package var term: UInt64 = 0
  /// The last entry that a discarded log may have held. Nil once the new log has caught up.
  package var promised: LogMark?
  /// The log has a segment of at least this generation. Recovery needs this to detect the loss of the newest segment,
  /// whose predecessor would otherwise look like the log's end.
  package var generation: UInt64 = 0
  /// No promise to withhold votes that is still in force is longer than this. A start counts as such a promise.
  package var withholding_ns: UInt64 = 0
  /// The number of writes. 0 means that the file does not exist.
  private var number: UInt64 = 0

  private static let name = "term"
  private static let magic: UInt64 = 0x3130_4D52_4554_544E  // NTTERM01
  private static let checkedSize = 48
  private static let extendedSize = 64

  package var exists: Bool { number > 0 }

  /// Whether the member may have voted or acknowledged entries to another member.
  package var hasHadPeers: Bool { term > 0 }

  package init(_ device: any LogDevice) throws(WALError) {
    guard try device.list().contains(Self.name) else { return }
    let file = try device.open(Self.name)
    defer { device.close(file) }
    // A process crash can leave file names and data that are visible but not yet durable.
    try device.sync(file)
    try device.syncDirectory()
    let block = UnsafeMutableRawBufferPointer.allocate(byteCount: blockSize, alignment: blockSize)
    defer { block.deallocate() }
    for place in [0, UInt64(blockSize)] where try device.read(file, into: block, at: place) == blockSize {
      take(UnsafeRawBufferPointer(block))
    }
    guard exists else { throw .termLost }
  }

  private mutating func take(_ block: UnsafeRawBufferPointer) {
    guard let bytes = block.baseAddress, bytes.u64(0) == Self.magic, bytes.u64(8) > number,
      [8, 16].allSatisfy({ bytes.u64($0) < 1 << 60 }),
      bytes.u32(Self.checkedSize) == checksum(0, UnsafeRawBufferPointer(rebasing: block[..<Self.checkedSize]))
    else { return }
    let length_ns = bytes.u64(56)
    let sum = length_ns == 0 ? 0 : checksum(0, UnsafeRawBufferPointer(rebasing: block[..<Self.extendedSize]))
    guard length_ns < 1 << 60, bytes.u32(Self.extendedSize) == sum else { return }
    withholding_ns = length_ns
    (number, term, generation) = (bytes.u64(8), bytes.u64(16), bytes.u64(40))
    promised = bytes.u64(32) == 0 ? nil : LogMark(index: bytes.u64(32), term: bytes.u64(24))
  }

  private func encode(into block: UnsafeMutableRawBufferPointer) {
    func seal(_ size: Int) {
      let sum = checksum(0, UnsafeRawBufferPointer(rebasing: block[..<size]))
      block.storeBytes(of: sum.littleEndian, toByteOffset: size, as: UInt32.self)
    }
    let words = [
      Self.magic, number + 1, term, promised?.term ?? 0, promised?.index ?? 0, generation, 0, withholding_ns,
    ]
    for (i, word) in words.enumerated() {
      block.storeBytes(of: word.littleEndian, toByteOffset: 8 * i, as: UInt64.self)
    }
    seal(Self.checkedSize)
    if withholding_ns != 0 { seal(Self.extendedSize) }
  }

  /// Writes the file durably. Only the first write allocates disk space.
  package mutating func write(to device: any LogDevice) throws(WALError) {
    let blocks = UnsafeMutableRawBufferPointer.allocate(byteCount: 2 * blockSize, alignment: blockSize)
    defer { blocks.deallocate() }
    blocks.initializeMemory(as: UInt8.self, repeating: 0)
    for start in [0, blockSize] { encode(into: UnsafeMutableRawBufferPointer(rebasing: blocks[start...])) }
    // The first write creates the file atomically, through a rename.
    let temporary = Self.name + ".tmp"
    if !exists, try device.list().contains(temporary) { try device.remove(temporary) }
    let file = exists ? try device.open(Self.name) : try device.create(temporary)
    defer { device.close(file) }
    try device.write(file, UnsafeRawBufferPointer(blocks), at: 0)
    try device.sync(file)
    if !exists {
      try device.rename(temporary, to: Self.name)
      try device.syncDirectory()
    }
    number += 1
  }
}

extension WAL {
  /// Discards a corrupt log, so that the next `open` creates a new one. Its segments are kept as `lost-…` files, which
  /// replace any earlier ones.
  package static func setAside(on device: any LogDevice) throws(WALError) {
    let names = try device.list()
    // Remove the spares too. They may be former segments, whose stale groups the new log would accept as its own.
    for name in names where name.hasPrefix("lost-") || spareNumber(name) != nil { try device.remove(name) }
    try device.syncDirectory()
    // Newest first, so that a crash in between leaves a prefix of the log.
    for generation in names.compactMap(segmentGeneration).sorted(by: >) {
      try device.rename(segmentName(generation), to: "lost-" + segmentName(generation))
      try device.syncDirectory()
    }
  }
}
