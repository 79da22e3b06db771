/// The 72-byte header before the records of one group.
///
///   0 checksum u32   4 magic "NTLG"   8 generation u64   16 offset in the segment u64
///   24 length u32: bytes used, this header included   28 records u32
///   32 durable generation u64   40 durable offset u64: everything before was durable at submission
///   48 last index u64   56 last term u64: of the log after this group
///   64 chain u32 before the first record   68 zero u32
///
/// The durable position distinguishes a torn write from corruption. An invalid group is corrupt if a later group
/// records it as durable. Otherwise it is taken to have been in flight.
struct GroupHeader {
  static let size = 72
  static let magic: UInt32 = 0x474C_544E

  var position: LogPosition
  var length: Int
  var records: Int
  var durable: LogPosition
  var last: LogMark
  var chain: UInt32

  /// The group's size in the segment, including padding.
  var span: UInt64 { UInt64(roundUp(length, blockSize)) }

  func put(_ p: UnsafeMutableRawPointer, salt: UInt32) {
    p.put(Self.magic, 4)
    p.put(position.generation, 8)
    p.put(position.offset, 16)
    p.put(UInt32(length), 24)
    p.put(UInt32(records), 28)
    p.put(durable.generation, 32)
    p.put(durable.offset, 40)
    p.put(last.index, 48)
    p.put(last.term, 56)
    p.put(chain, 64)
    p.put(UInt32(0), 68)
    p.put(checksum(salt, UnsafeRawBufferPointer(start: p + 4, count: Self.size - 4)), 0)
  }

  /// Whether `p` holds a correctly checksummed header for exactly this position. Its other fields are not validated.
  static func isSealed(_ p: UnsafeRawPointer, at place: LogPosition, scan: ScanRules) -> Bool {
    p.u32(4) == magic && p.u64(16) == place.offset
      && checksum(scan.salt, UnsafeRawBufferPointer(start: p + 4, count: size - 4)) == p.u32(0)
      && (p.u64(8) == place.generation || !scan.comparesGenerations)
  }

  /// Parses the header at `p`. Returns nil unless it is valid for this position in a segment of `segmentSize` bytes.
  static func read(_ p: UnsafeRawPointer, at place: LogPosition, segmentSize: UInt64, scan: ScanRules) -> GroupHeader? {
    guard isSealed(p, at: place, scan: scan) else { return nil }
    let header = GroupHeader(
      position: place, length: Int(p.u32(24)), records: Int(p.u32(28)),
      durable: LogPosition(generation: scan.comparesGenerations ? p.u64(32) : place.generation, offset: p.u64(40)),
      last: LogMark(index: p.u64(48), term: p.u64(56)), chain: p.u32(64))
    guard header.length >= size, UInt64(header.length) <= segmentSize,
      place.offset <= segmentSize - UInt64(header.length),
      header.records <= (header.length - size) / RecordHeader.size
    else { return nil }
    return header
  }

  /// Whether an invalid block still looks like a group header: two of its three predictable fields match.
  static func resembles(_ p: UnsafeRawPointer, at place: LogPosition) -> Bool {
    let matches = [p.u32(4) == magic, p.u64(8) == place.generation, p.u64(16) == place.offset]
    return matches.filter { $0 }.count >= 2
  }
}

/// The parameters for validating a segment's checksums.
struct ScanRules {
  var salt: UInt32
  var comparesGenerations = true

  init(_ store: StoreID, _ generation: UInt64) {
    salt = mutant(.unsaltedChecksums) ? 0 : segmentSalt(store, generation)
    comparesGenerations = !mutant(.unsaltedChecksums)
  }
}
