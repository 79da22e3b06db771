/// The log's meaning so far, apart from the entries themselves.
struct LogState {
  var hardState: HardState?
  var snapshot: LogMark?
  var metadata: [UInt8] = []
  var terms = TermRuns(floor: LogMark())
}

/// The segment that groups go to.
struct ActiveSegment {
  var generation: UInt64
  var file: LogFile
  var size: UInt64
  /// Where the next group starts.
  var end: UInt64
  /// Chain after the last submitted record.
  var chain: UInt32
  var salt: UInt32
  /// Highest index of any entry in the segment, superseded ones included.
  var maximumIndex: UInt64
  var isFilled: Bool
  /// The log was opened on a full disk: this is the last segment of before, and takes nothing more.
  var isComplete = false
  /// Whether the next segment was asked for.
  var hasAskedForSpare = false

  /// Bytes a group may take.
  var room: UInt64 { isComplete ? 0 : size - UInt64(closingReserve) - end }

  /// Whether a spare should be made: halfway through; of a segment that was only reserved as soon as the log is worth it,
  /// because a filled one takes its place.
  var needsSpare: Bool { !hasAskedForSpare && end > (isFilled ? size / 2 : size / 64) }
}

/// A segment that is complete.
struct SealedSegment {
  var generation: UInt64
  var maximumIndex: UInt64
  var isReusable: Bool
}

extension ActiveSegment {
  /// Makes a spare the segment `generation`: header durable, then named, then the name durable. Nothing is appended
  /// before that. Until the file has its name a full disk is harmless (`noSpace`, nothing changed); after, `begun` is true
  /// and any error must be latched.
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

  /// The last segment of a log that was opened on a full disk; a new one begins when there is room.
  static func complete(
    _ device: any LogDevice, _ segment: SealedSegment, end: UInt64, chain: UInt32
  ) throws(WALError) -> ActiveSegment {
    ActiveSegment(
      generation: segment.generation, file: try device.open(segmentName(segment.generation)), size: end, end: end,
      chain: chain, salt: 0, maximumIndex: segment.maximumIndex, isFilled: false, isComplete: true)
  }

  /// Gives back what lies behind the end, once a successor names it. Only space is at stake.
  static func cut(_ device: any LogDevice, _ file: LogFile, to end: UInt64) {
    let size = (end + UInt64(blockSize) - 1) / UInt64(blockSize) * UInt64(blockSize)
    do { try device.truncate(file, to: size) } catch {}
  }

  /// The header group: whatever a reader must know once the segments before are gone.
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
