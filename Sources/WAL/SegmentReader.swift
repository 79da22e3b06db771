/// Reads one segment sequentially and treats it as untrusted. Every length is checked against the file before use, and
/// the buffer grows only for a group whose header checksum is valid.
struct SegmentReader: ~Copyable {
  /// The first invalid position in a segment.
  struct Bad {
    /// The start of the group that contains it.
    var group: UInt64
    var offset: UInt64
    /// The end of that group, as far as it is known. The search for later groups begins here.
    var end: UInt64
    /// The record's index and term, if its header survived.
    var mark: LogMark?
    var reason: String
    var nature = DefectKind.torn
  }

  enum DefectKind {
    /// A block that was not written in this generation: the end of the log.
    case unwritten
    /// Data that an interrupted write can leave.
    case torn
    /// Valid checksums over inconsistent contents. Either they were written that way, or a write for another position
    /// in this segment was misdirected. A crash causes neither, because each position is written once per generation.
    case impossible
  }

  /// What the valid groups after an invalid one prove.
  struct Evidence {
    var found = false
    /// The highest offset that a later group records as durable.
    var durable: UInt64 = 0
    var last = LogMark()
    /// The end of the last valid group found.
    var end: UInt64 = 0
  }

  let device: any LogDevice
  let file: LogFile
  let generation: UInt64
  let size: UInt64
  let rules: ScanRules
  let header: SegmentHeader
  /// Whether the file still has its original size. A segment may be truncated to its end once it has a successor.
  var isWhole: Bool { size >= header.segmentSize }
  private var window: UnsafeMutableRawBufferPointer
  private var windowOffset: UInt64 = 0
  private var windowCount = 0

  private static let readAhead = 1 << 20

  /// Opens a segment and reads its header. With `syncs`, it syncs the file first. Recovery sets that when it first
  /// opens a segment, because cached data may not be on disk yet.
  init(_ device: any LogDevice, name: String, generation: UInt64, syncs: Bool) throws(WALError) {
    let file = try device.open(name)
    do {
      if syncs, !mutant(.trustsWithoutSync) { try device.sync(file) }
      let size = try device.size(file)
      let block = UnsafeMutableRawBufferPointer.allocate(byteCount: blockSize, alignment: blockSize)
      defer { block.deallocate() }
      let count = try device.read(file, into: block, at: 0)
      let header = try Self.readHeader(block, count, size, name, generation)
      self.init(device, file, generation, size, ScanRules(header.store, generation), header)
    } catch {
      device.close(file)
      throw error
    }
  }

  private init(
    _ device: any LogDevice, _ file: LogFile, _ generation: UInt64, _ size: UInt64, _ rules: ScanRules,
    _ header: SegmentHeader
  ) {
    self.device = device
    self.file = file
    self.generation = generation
    self.size = size
    self.rules = rules
    self.header = header
    let count = max(UInt64(blockSize), min(UInt64(Self.readAhead), size))
    window = .allocate(byteCount: roundUp(Int(count), blockSize), alignment: blockSize)
  }

  deinit {
    window.deallocate()
    device.close(file)
  }

  /// A segment is named only after its header is durable, so an invalid header is corruption and never a torn write.
  private static func readHeader(
    _ block: UnsafeMutableRawBufferPointer, _ count: Int, _ size: UInt64, _ name: String, _ generation: UInt64
  ) throws(WALError) -> SegmentHeader {
    func corrupt(_ reason: String) -> WALError {
      .corrupt(
        WALCorruption(file: name, offset: 0, index: 0, term: 0, lastIndex: 0, lastTerm: 0, reason: reason))
    }
    guard count == blockSize, let base = block.baseAddress.map({ UnsafeRawPointer($0) }) else {
      throw corrupt("the file is shorter than a segment header")
    }
    let payload = base + SegmentHeader.versionOffset
    let header = SegmentHeader(payload)
    guard base.u32(4) == GroupHeader.magic else { throw corrupt("not a log segment") }
    // Distinguish another format version from a corrupt version field. Another version has either an invalid group
    // header, if its checksums differ, or valid checksums throughout. A corrupt version field leaves the group header
    // valid and the payload checksum wrong.
    let version = payload.u32(0)
    let rules = ScanRules(header.store, generation)
    let group = GroupHeader.read(
      base, at: LogPosition(generation: generation, offset: 0), segmentSize: UInt64(blockSize), scan: rules)
    if version != SegmentHeader.version, group == nil { throw .unsupportedVersion(file: name, version: version) }
    guard group != nil else { throw corrupt("the segment header is corrupt") }
    guard let record = RecordHeader.read(base + GroupHeader.size, salt: rules.salt), record.kind == .segmentHeader,
      record.length == SegmentHeader.size,
      checksum(0, UnsafeRawBufferPointer(start: payload, count: SegmentHeader.size)) == record.payloadChecksum
    else { throw corrupt("the segment header is corrupt") }
    if version != SegmentHeader.version { throw .unsupportedVersion(file: name, version: version) }
    guard header.generation == generation else {
      throw corrupt("the segment header names generation \(header.generation)")
    }
    guard header.segmentSize >= UInt64(2 * blockSize), header.segmentSize <= WALOptions.segmentSizeMax,
      generation < .max
    else {
      throw corrupt("the segment header names an impossible size or generation")
    }
    return header
  }

  /// Reads records from `start` up to `limit` or the first invalid position. Returns the end of the intact data, and
  /// leaves the chain value at that end in `chain`. Records in block 0 are treated like all others.
  mutating func scan(
    from start: UInt64, limit: UInt64?, chain: inout UInt32,
    visit: (RecordHeader, UnsafeRawBufferPointer, UInt64) throws(WALError) -> Void
  ) throws(WALError) -> (end: UInt64, bad: Bad?) {
    var at = start
    let end = min(limit ?? header.segmentSize, header.segmentSize)
    while at < end {
      // A whole block is readable even at the limit, because truncation rounds up to a block.
      guard let block = try view(at, blockSize), let group = readGroup(block, at: at) else {
        return (at, try badBlock(at))
      }
      guard group.chain == chain else {
        return (at, bad(at, at, at + group.span, nil, "the group does not follow the one before it", .impossible))
      }
      // If the recorded end is inside this group, only the bytes before it are needed.
      let needed = limit.map { Int(min(UInt64(group.length), $0 - at)) } ?? group.length
      guard let bytes = try view(at, max(needed, blockSize)) else {
        return (at, bad(at, at, header.segmentSize, nil, "the file ends within the group"))
      }
      var position = GroupHeader.size
      for _ in 0..<group.records {
        let place = at + UInt64(position)
        if let limit, place >= limit { break }
        if let problem = try record(bytes, needed, &position, group, at, &chain, visit) {
          // Keep the intact records before the invalid one, because they may have been acknowledged.
          return (place == at + UInt64(GroupHeader.size) ? at : place, problem)
        }
      }
      if let limit, at + group.span > limit {
        // The recorded end is inside this group.
        return (at + UInt64(position), nil)
      }
      guard position == group.length else {
        // Its records were replayed, so the end is after them. A repair never truncates replayed records.
        let end = at + UInt64(position)
        return (end, bad(at, end, at + group.span, nil, "the group is longer than its records", .impossible))
      }
      at += group.span
      // A closing mark, after which nothing was written. Not searching further makes a clean start fast.
      if group.records == 0 { break }
    }
    return (at, nil)
  }

  /// Validates and visits one record. Returns its defect, or nil if it is intact.
  private func record(
    _ bytes: UnsafeRawPointer, _ count: Int, _ position: inout Int, _ group: GroupHeader, _ start: UInt64,
    _ chain: inout UInt32,
    _ visit: (RecordHeader, UnsafeRawBufferPointer, UInt64) throws(WALError) -> Void
  ) throws(WALError) -> Bad? {
    let place = start + UInt64(position)
    let end = start + group.span
    guard position + RecordHeader.size <= count else {
      return bad(start, place, end, nil, "the group is shorter than its records", .impossible)
    }
    guard let record = RecordHeader.read(bytes + position, salt: rules.salt) else {
      return bad(start, place, end, nil, "the record's header fails its checksum")
    }
    let mark = LogMark(index: record.index, term: record.term)
    guard record.chain == chain else {
      return bad(start, place, end, mark, "the record does not follow its predecessor", .impossible)
    }
    let size = RecordHeader.recordSize(record.length)
    guard position + size <= count else {
      return bad(start, place, end, mark, "the record is longer than its group", .impossible)
    }
    let payload = UnsafeRawBufferPointer(start: bytes + position + RecordHeader.size, count: record.length)
    guard checksum(0, payload) == record.payloadChecksum else {
      return bad(start, place, end, mark, "the record's payload fails its checksum")
    }
    try visit(record, payload, place)
    chain = record.checksum
    position += size
    return nil
  }

  private func readGroup(_ block: UnsafeRawPointer, at offset: UInt64) -> GroupHeader? {
    GroupHeader.read(
      block, at: LogPosition(generation: generation, offset: offset), segmentSize: header.segmentSize, scan: rules)
  }

  private func bad(
    _ group: UInt64, _ offset: UInt64, _ end: UInt64, _ mark: LogMark?, _ reason: String, _ nature: DefectKind = .torn
  ) -> Bad {
    Bad(group: group, offset: offset, end: min(end, header.segmentSize), mark: mark, reason: reason, nature: nature)
  }

  private mutating func badBlock(_ offset: UInt64) throws(WALError) -> Bad {
    var bad = bad(offset, offset, offset + UInt64(blockSize), nil, "the group's header fails its checksum")
    guard let block = try view(offset, blockSize) else {
      bad.reason = "the file ends"
      bad.nature = .unwritten
      return bad
    }
    let place = LogPosition(generation: generation, offset: offset)
    if GroupHeader.isSealed(block, at: place, scan: rules) {
      bad.reason = "the group's length and count are impossible"
      bad.nature = .impossible
    } else if !GroupHeader.resembles(block, at: place) || isValidInEarlierGeneration(block, offset) {
      bad.nature = .unwritten
    }
    return bad
  }

  /// Whether the block starts a valid group of an earlier generation, as found after the end of a recycled segment.
  private func isValidInEarlierGeneration(_ block: UnsafeRawPointer, _ offset: UInt64) -> Bool {
    let earlier = block.u64(8)
    guard earlier < generation else { return false }
    return GroupHeader.read(
      block, at: LogPosition(generation: earlier, offset: offset), segmentSize: size,
      scan: ScanRules(header.store, earlier)) != nil
  }

  /// Searches for valid group headers of this segment after an invalid position. They are identified by salted checksum
  /// and offset, because the chain is broken there.
  mutating func evidence(after bad: Bad) throws(WALError) -> Evidence {
    var evidence = Evidence()
    var at = bad.end
    while at + UInt64(blockSize) <= header.segmentSize {
      guard let block = try view(at, blockSize) else { break }
      guard let group = readGroup(block, at: at) else {
        at = next(at + UInt64(blockSize))
        continue
      }
      evidence.found = true
      evidence.end = at + group.span
      evidence.last = group.last
      if group.durable.generation == generation { evidence.durable = max(evidence.durable, group.durable.offset) }
      at += group.span
    }
    return evidence
  }

  /// The next block to examine, skipping holes. A merely preallocated segment is mostly holes, and reading their zeros
  /// would dominate the startup after a crash. The device is queried only for offsets beyond the buffered window.
  private func next(_ offset: UInt64) -> UInt64 {
    if offset < windowOffset + UInt64(windowCount) { return offset }
    let data = min(device.nextData(file, from: offset), header.segmentSize)
    return data <= offset ? offset : data / UInt64(blockSize) * UInt64(blockSize)
  }

  /// Returns `count` bytes at `offset`, or nil if the file is too short. Valid until the next call.
  private mutating func view(_ offset: UInt64, _ count: Int) throws(WALError) -> UnsafeRawPointer? {
    let end = offset + UInt64(count)
    if offset >= windowOffset, end <= windowOffset + UInt64(windowCount), let base = window.baseAddress {
      return UnsafeRawPointer(base + Int(offset - windowOffset))
    }
    guard end <= size else { return nil }
    if count > window.count {
      window.deallocate()
      window = .allocate(byteCount: roundUp(count, blockSize), alignment: blockSize)
    }
    windowCount = 0
    windowOffset = offset
    windowCount = try device.read(
      file, into: UnsafeMutableRawBufferPointer(rebasing: window.prefix(Int(min(UInt64(window.count), size - offset)))),
      at: offset)
    guard windowCount >= count, let base = window.baseAddress else { return nil }
    return UnsafeRawPointer(base)
  }
}
