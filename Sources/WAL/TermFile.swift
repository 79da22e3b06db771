/// What a member must still know when its log is damaged: a small file beside the segments, written when the term changes or a
/// segment begins. A member that has never had peers records only the segment.
///
/// It has the same record in two blocks, so that one write that tears, or one sector that rots, loses nothing.
package struct TermFile: Equatable, Sendable {
  /// No vote and no acknowledgement was given in a later one.
  package var term: UInt64 = 0
  /// The log was given up, and may have reached so far; nil once it does again.
  package var promised: LogMark?
  /// The log has a segment of this generation, or a later one: without it, the one before looks like the log's end.
  package var generation: UInt64 = 0
  /// Counts writes; 0: there is no file.
  private var number: UInt64 = 0

  private static let name = "term"
  private static let magic: UInt64 = 0x3130_4D52_4554_544E  // NTTERM01
  private static let checkedSize = 48

  package var exists: Bool { number > 0 }

  /// Whether the member may have voted or acknowledged entries to another member.
  package var hasHadPeers: Bool { term > 0 }

  package init(_ device: any LogDevice) throws(WALError) {
    guard try device.list().contains(Self.name) else { return }
    let file = try device.open(Self.name)
    defer { device.close(file) }
    // A crash of the process alone leaves bytes and names that are visible but not durable.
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
    (number, term, generation) = (bytes.u64(8), bytes.u64(16), bytes.u64(40))
    promised = bytes.u64(32) == 0 ? nil : LogMark(index: bytes.u64(32), term: bytes.u64(24))
  }

  /// Durable on return. Only the first write needs room on the disk.
  package mutating func write(to device: any LogDevice) throws(WALError) {
    let blocks = UnsafeMutableRawBufferPointer.allocate(byteCount: 2 * blockSize, alignment: blockSize)
    defer { blocks.deallocate() }
    blocks.initializeMemory(as: UInt8.self, repeating: 0)
    for start in [0, blockSize] {
      for (i, word) in [Self.magic, number + 1, term, promised?.term ?? 0, promised?.index ?? 0, generation]
        .enumerated()
      {
        blocks.storeBytes(of: word.littleEndian, toByteOffset: start + 8 * i, as: UInt64.self)
      }
      let sum = checksum(0, UnsafeRawBufferPointer(rebasing: blocks[start..<start + Self.checkedSize]))
      blocks.storeBytes(of: sum.littleEndian, toByteOffset: start + Self.checkedSize, as: UInt32.self)
    }
    // The first one gets its name when it is whole.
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
  /// Gives a damaged log up: the next opening begins a new one. Its segments stay as `lost-…`, in the place of earlier ones.
  package static func putAside(on device: any LogDevice) throws(WALError) {
    let names = try device.list()
    // Spares have been segments, whose groups the new log would take for its own.
    for name in names where name.hasPrefix("lost-") || spareNumber(name) != nil { try device.remove(name) }
    try device.syncDirectory()
    // Newest first: a crash in between leaves the log's beginning.
    for generation in names.compactMap(segmentGeneration).sorted(by: >) {
      try device.rename(segmentName(generation), to: "lost-" + segmentName(generation))
      try device.syncDirectory()
    }
  }
}
