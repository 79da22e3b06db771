/// The state that the log's records add up to, excluding the entries' payloads.
struct LogState {
  var hardState: HardState?
  var snapshot: LogMark?
  var metadata: [UInt8] = []
  var terms = TermRuns(floor: LogMark())
}

/// The segment that groups are appended to.
struct ActiveSegment {
  var generation: UInt64
  var file: LogFile
  var size: UInt64
  /// Where the next group starts.
  var end: UInt64
  /// The chain value after the last submitted record.
  var chain: UInt32
  var salt: UInt32
  /// Highest index of any entry in the segment, superseded ones included.
  var maximumIndex: UInt64
  var isFilled: Bool
  /// The log was opened on a full disk. This is the previous run's last segment, and accepts no more writes.
  var isComplete = false
  /// Whether a spare has been requested for the next segment.
  var hasRequestedSpare = false

  /// The bytes available for groups.
  var room: UInt64 { isComplete ? 0 : size - UInt64(closingReserve) - end }

  /// Whether to request a spare now. In a zero-filled segment, that is once half is used. In a merely preallocated one
  /// it is once 1/64 is used, because the log switches to the spare as soon as the spare is ready.
  var needsSpare: Bool { !hasRequestedSpare && end > (isFilled ? size / 2 : size / 64) }
}

/// A segment that is no longer appended to.
struct SealedSegment {
  var generation: UInt64
  var maximumIndex: UInt64
  var isReusable: Bool
}

extension ActiveSegment {
  /// Turns a spare into the segment that `header` describes. It writes the header durably, renames the file and syncs
  /// the directory, all before anything is appended. Before the rename, a full disk is harmless: it throws `noSpace`
  /// and nothing has changed. After the rename, `begun` is true and the caller must latch any error.
  static func make(
    _ device: any LogDevice, _ pool: SegmentPool, _ header: SegmentHeader, _ state: LogState,
    begun: inout Bool
  ) throws(WALError) -> ActiveSegment {
    let spare = try pool.take()
    do {
      return try make(device, spare, header, state, begun: &begun)
    } catch {
      if case .noSpace = error, !begun { pool.giveBack(spare) }
      throw error
    }
  }

  private static func make(
    _ device: any LogDevice, _ spare: SegmentPool.Spare, _ header: SegmentHeader, _ state: LogState,
    begun: inout Bool
  ) throws(WALError) -> ActiveSegment {
    var header = header
    header.filled = spare.isFilled
    var file = try device.openForGroups(spare.name)
    do {
      let buffer = GroupBuffer(slot: 0, capacity: blockSize)
      append(header, state, to: buffer)
      let place = LogPosition(generation: header.generation, offset: 0)
      let salt = ScanRules(header.store, header.generation).salt
      let sealed = buffer.seal(at: place, durable: place, last: header.floor, chain: 0, salt: salt)
      try device.writeDurable(file, sealed.bytes, at: 0)
      let name = segmentName(header.generation)
      try device.rename(spare.name, to: name)
      begun = true
      if !mutant(.directoryNotSynced) { try device.syncDirectory() }
      file.name = name
      return ActiveSegment(
        generation: header.generation, file: file, size: header.segmentSize, end: UInt64(blockSize),
        chain: sealed.chain, salt: salt, maximumIndex: 0, isFilled: spare.isFilled)
    } catch {
      device.close(file)
      throw error
    }
  }

  /// Reuses the last segment, read-only, for a log opened on a full disk. A new segment begins once there is space.
  static func complete(
    _ device: any LogDevice, _ segment: SealedSegment, end: UInt64, chain: UInt32
  ) throws(WALError) -> ActiveSegment {
    ActiveSegment(
      generation: segment.generation, file: try device.open(segmentName(segment.generation)), size: end, end: end,
      chain: chain, salt: 0, maximumIndex: segment.maximumIndex, isFilled: false, isComplete: true)
  }

  /// Frees the space after `end`, once a successor has recorded that end. Errors are ignored: they only waste space.
  static func cut(_ device: any LogDevice, _ file: LogFile, to end: UInt64) {
    let size = (end + UInt64(blockSize) - 1) / UInt64(blockSize) * UInt64(blockSize)
    do { try device.truncate(file, to: size) } catch {}
  }

  /// Builds the header group, which holds the state that must survive the recycling of earlier segments.
  private static func append(_ header: SegmentHeader, _ state: LogState, to buffer: GroupBuffer) {
    func record(_ kind: RecordHeader.Kind, _ mark: LogMark, _ payload: [UInt8]) {
      payload.withUnsafeBytes { buffer.append(kind: kind, index: mark.index, term: mark.term, payload: $0) }
    }
    record(.segmentHeader, LogMark(), header.bytes())
    if !state.metadata.isEmpty { record(.metadata, LogMark(), state.metadata) }
    if let hardState = state.hardState { record(.hardState, LogMark(), hardState.withBytes { [UInt8]($0) }) }
    if let snapshot = state.snapshot { record(.snapshot, snapshot, []) }
  }
}
