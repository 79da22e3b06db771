/// Recovers a log on open: syncs and reads the segments, classifies an invalid tail, and finds where to continue.
///
/// Invalid data in the last segment is a torn tail, unless a later group records it as durable or no torn write could
/// have produced it. Invalid data in a segment with a successor is corruption. The successor was created either when
/// the whole segment was durable, or by a recovery that found it intact up to the recorded end.
struct Recovery {
  let device: any LogDevice
  let options: WALOptions
  var state = LogState()
  private(set) var sealed: [SealedSegment] = []
  private var records: UInt64 = 0
  /// Names of the segments that a repair set aside.
  private var lost: [String] = []

  init(_ device: any LogDevice, _ options: WALOptions) {
    self.device = device
    self.options = options
  }

  /// The result of reading the log: the position that the new segment continues from, and the report.
  struct Outcome {
    var store: StoreID
    var predecessor: LogPosition
    var chain: UInt32
    var spares: [String]
    var nextSpare: UInt64
    var report: RecoveryReport
  }

  mutating func run(
    _ replay: (RecoveredRecord) throws(WALError) -> Void
  ) throws(WALError) -> Outcome {
    // A process crash can leave file names and data that are visible but not yet durable.
    if !mutant(.trustsWithoutSync), !mutant(.directoryNotSynced) { try device.syncDirectory() }
    let names = try device.list().sorted()
    let (spares, nextSpare) = try collectSpares(names)
    try removeOldCopies(names)
    let generations = names.compactMap(segmentGeneration).sorted()
    let headers = try readHeaders(generations)
    guard let store = headers.first?.store else { return try begin(spares, nextSpare) }
    let start = firstNeeded(headers)
    let floor = headers[start].floor
    state.terms = TermRuns(floor: floor)
    var place = LogPosition(generation: 0, offset: 0)
    var chain: UInt32 = 0
    var torn: TornTail?
    for i in headers.indices where lost.isEmpty {
      if i < start {
        sealed.append(try applied(headers[i]))
      } else {
        (place.offset, chain, torn) = try readSegment(headers[i], headers[(i + 1)...], isFirst: i == start, replay)
        place.generation = headers[i].generation
      }
    }
    guard place.generation >= options.generationMin else { throw .endMissing(generation: options.generationMin) }
    let report = RecoveryReport(
      storeID: store, created: false, hardState: state.hardState, snapshot: state.snapshot, metadata: state.metadata,
      floor: floor, last: state.terms.last, segments: headers.count, records: records, torn: torn,
      lost: lost)
    return Outcome(
      store: store, predecessor: place, chain: chain, spares: spares, nextSpare: nextSpare, report: report)
  }

  /// The outcome for a log that does not exist yet.
  private func begin(_ spares: [String], _ nextSpare: UInt64) throws(WALError) -> Outcome {
    if options.mustExist || options.generationMin > 0 { throw .missing }
    let store: StoreID
    if let given = options.storeID { store = given } else { store = try StoreID.random() }
    let report = RecoveryReport(
      storeID: store, created: true, hardState: nil, snapshot: nil, metadata: [], floor: LogMark(), last: LogMark(),
      segments: 0, records: 0, torn: nil, lost: [])
    return Outcome(
      store: store, predecessor: LogPosition(generation: 0, offset: 0), chain: 0, spares: spares,
      nextSpare: nextSpare, report: report)
  }

  /// Keeps spares of the right size, and removes unfinished and excess ones.
  private func collectSpares(_ names: [String]) throws(WALError) -> ([String], UInt64) {
    var spares: [String] = []
    var next: UInt64 = 1
    for name in names {
      if let number = fillNumber(name) {
        next = max(next, number &+ 1)
        try device.remove(name)
      } else if let number = spareNumber(name) {
        next = max(next, number &+ 1)
        let file = try device.open(name)
        let size: UInt64
        do {
          defer { device.close(file) }
          size = try device.size(file)
        }
        if spares.count < options.sparesMax, size == UInt64(options.segmentSize) {
          spares.append(name)
        } else {
          try device.remove(name)
        }
      }
    }
    return (spares, next)
  }

  /// Keeps only the newest few copies of torn tails. They are useful only for diagnosis soon after a crash.
  private func removeOldCopies(_ names: [String]) throws(WALError) {
    for name in names.filter({ $0.hasPrefix("torn-") }).dropLast(8) { try device.remove(name) }
  }

  /// Reads all segment headers first, because a segment's end is recorded in its successor.
  private func readHeaders(_ generations: [UInt64]) throws(WALError) -> [SegmentHeader] {
    var headers: [SegmentHeader] = []
    for generation in generations {
      let name = segmentName(generation)
      let header = try SegmentReader(device, name: name, generation: generation, syncs: true).header
      if header.store != (options.storeID ?? headers.first?.store ?? header.store) {
        throw .foreignSegment(file: name)
      }
      if let previous = headers.last, header.predecessor.generation != previous.generation {
        throw .missingSegment(generation: header.predecessor.generation, successor: generation)
      }
      headers.append(header)
    }
    return headers
  }

  /// The first segment to replay: the last one whose floor is applied. A floor is the log's last entry when the segment
  /// was created, so any later entries in earlier segments had been superseded by then. Block 0 repeats the rest of
  /// their state. Starting here is therefore equivalent to recovery after those segments have been recycled.
  private func firstNeeded(_ headers: [SegmentHeader]) -> Int {
    headers.lastIndex { $0.floor.index <= options.appliedIndex } ?? 0
  }

  /// Describes a segment that is skipped. The next checkpoint recycles it.
  private func applied(_ header: SegmentHeader) throws(WALError) -> SealedSegment {
    let isWhole = try isWhole(header)
    return SealedSegment(
      generation: header.generation, maximumIndex: options.appliedIndex,
      isReusable: header.filled && isWhole && header.segmentSize == UInt64(options.segmentSize))
  }

  private func isWhole(_ header: SegmentHeader) throws(WALError) -> Bool {
    let file = try device.open(segmentName(header.generation))
    defer { device.close(file) }
    return try device.size(file) >= header.segmentSize
  }

  private mutating func readSegment(
    _ header: SegmentHeader, _ successors: ArraySlice<SegmentHeader>, isFirst: Bool,
    _ replay: (RecoveredRecord) throws(WALError) -> Void
  ) throws(WALError) -> (end: UInt64, chain: UInt32, torn: TornTail?) {
    let name = segmentName(header.generation)
    var reader = try SegmentReader(device, name: name, generation: header.generation, syncs: false)
    var segment = SealedSegment(
      generation: header.generation, maximumIndex: 0,
      isReusable: header.filled && reader.isWhole && header.segmentSize == UInt64(options.segmentSize))
    let successor = successors.first
    var chain: UInt32 = 0
    let (end, bad) = try reader.scan(from: 0, limit: successor?.predecessor.offset, chain: &chain) {
      record, payload, place throws(WALError) in
      // Block 0 repeats the state of earlier segments, so it is replayed only for the first segment read.
      guard isFirst || place >= UInt64(blockSize) else { return }
      try apply(record, payload, place, name, isRepeated: place < UInt64(blockSize), replay)
      if record.kind == .entry { segment.maximumIndex = max(segment.maximumIndex, record.index) }
    }
    sealed.append(segment)
    var problem = bad
    if let successor, bad == nil, end != successor.predecessor.offset || chain != successor.predecessorChain {
      problem = SegmentReader.Bad(
        group: end, offset: end, end: end, mark: nil, reason: "the next segment does not follow this one")
    } else if successor == nil, bad == nil || bad?.nature == .unwritten, !reader.isWhole {
      problem = SegmentReader.Bad(
        group: end, offset: end, end: end, mark: nil, reason: "the file is shorter than its allocated size")
    }
    guard let problem else { return (end, chain, nil) }
    return (end, chain, try validate(&reader, name, problem, end, successors))
  }

  /// Classifies invalid data as corruption, a torn tail, or the normal end of the log.
  private mutating func validate(
    _ reader: inout SegmentReader, _ name: String, _ bad: SegmentReader.Bad, _ end: UInt64,
    _ successors: ArraySlice<SegmentHeader>
  ) throws(WALError) -> TornTail? {
    let evidence = try reader.evidence(after: bad)
    var isCorrupt = evidence.durable > bad.group || bad.nature == .impossible
    if mutant(.takesGroupsBehindForCorruption) { isCorrupt = evidence.found }
    if mutant(.missesCorruption) { isCorrupt = false }
    if !successors.isEmpty || bad.offset < UInt64(blockSize) || !reader.isWhole { isCorrupt = true }
    if isCorrupt {
      let known = successors.isEmpty ? evidence.last : try lastKnown(successors)
      guard options.repairs, bad.offset >= UInt64(blockSize) else {
        // A truncated file may have lost any number of later groups.
        let newest = successors.last?.generation ?? reader.generation
        let isEndSeen = try successors.last.map(isWhole) ?? (evidence.found && reader.isWhole)
        throw corruption(name, bad, known, isEnd: isEndSeen && newest >= options.generationMin)
      }
      try setAside(successors)
    }
    guard isCorrupt || bad.nature != .unwritten || evidence.found else { return nil }
    let furthest = max(bad.end, evidence.end)
    let copy = tornName(reader.generation, bad.group)
    var tail = TornTail(
      file: name, offset: end, length: furthest - end, first: bad.mark ?? LogMark(index: state.terms.lastIndex &+ 1),
      copy: copy, reason: bad.reason)
    do {
      try copyAside(reader.file, bad.group, furthest - bad.group, copy)
    } catch WALError.noSpace where !isCorrupt {
      // The copy holds only unacknowledged bytes, so a full disk must not prevent an intact log from opening.
      try device.remove(copy)
      tail.copy = ""
    }
    return tail
  }

  /// For a repair, sets aside the unusable segments after the corruption. It goes newest first, so that a crash in
  /// between leaves a log that is corrupt at the same position.
  private mutating func setAside(_ successors: ArraySlice<SegmentHeader>) throws(WALError) {
    for header in successors.reversed() {
      let name = segmentName(header.generation)
      try device.rename(name, to: "lost-" + name)
      try device.syncDirectory()
      lost.append("lost-" + name)
    }
  }

  /// Removes and returns the last segment read, which serves as the active one until there is space for another.
  mutating func takeLast() -> SealedSegment? { sealed.popLast() }

  /// Truncates the last replayed segment at `end`, which its durable successor has recorded. A log that is reopened
  /// many times between checkpoints thus does not use a whole segment each time.
  mutating func cut(at end: LogPosition) throws(WALError) {
    guard let last = sealed.last, last.generation == end.generation else { return }
    sealed[sealed.count - 1].isReusable = false
    let file = try device.open(segmentName(end.generation))
    defer { device.close(file) }
    ActiveSegment.cut(device, file, to: end.offset)
  }

  /// The last entry that the segments after a corrupt one prove to have existed.
  private func lastKnown(_ successors: ArraySlice<SegmentHeader>) throws(WALError) -> LogMark {
    guard let last = successors.last else { return LogMark() }
    var reader = try SegmentReader(
      device, name: segmentName(last.generation), generation: last.generation, syncs: false)
    let start = SegmentReader.Bad(
      group: 0, offset: 0, end: UInt64(blockSize), mark: nil, reason: "", nature: .unwritten)
    let evidence = try reader.evidence(after: start)
    return evidence.found ? evidence.last : last.floor
  }

  private func corruption(_ name: String, _ bad: SegmentReader.Bad, _ last: LogMark, isEnd: Bool = false) -> WALError {
    let expected = LogMark(index: state.terms.lastIndex &+ 1)
    let known = last.index >= state.terms.lastIndex ? last : state.terms.last
    let mark = bad.mark ?? expected
    return .corrupt(
      WALCorruption(
        file: name, offset: bad.offset, index: mark.index, term: mark.term, lastIndex: known.index,
        lastTerm: known.term, reason: bad.reason, end: isEnd ? last : nil))
  }

  /// Copies the bytes that are about to be truncated, for later inspection.
  private func copyAside(_ file: LogFile, _ start: UInt64, _ length: UInt64, _ name: String) throws(WALError) {
    if try device.list().contains(name) { try device.remove(name) }
    let copy = try device.create(name)
    defer { device.close(copy) }
    let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 1 << 20, alignment: blockSize)
    defer { buffer.deallocate() }
    var at: UInt64 = 0
    while at < length {
      let piece = UnsafeMutableRawBufferPointer(rebasing: buffer.prefix(Int(min(length - at, UInt64(buffer.count)))))
      let count = try device.read(file, into: piece, at: start + at)
      guard count > 0 else { break }
      try device.write(copy, UnsafeRawBufferPointer(rebasing: UnsafeRawBufferPointer(piece).prefix(count)), at: at)
      at += UInt64(count)
    }
    try device.sync(copy)
  }

  /// Applies one intact record to the state and passes it to `replay`.
  private mutating func apply(
    _ record: RecordHeader, _ payload: UnsafeRawBufferPointer, _ place: UInt64, _ name: String, isRepeated: Bool,
    _ replay: (RecoveredRecord) throws(WALError) -> Void
  ) throws(WALError) {
    func reject(_ reason: String) -> WALError {
      let bad = SegmentReader.Bad(
        group: place, offset: place, end: place, mark: LogMark(index: record.index, term: record.term),
        reason: reason)
      return corruption(name, bad, state.terms.last)
    }
    let mark = LogMark(index: record.index, term: record.term)
    switch record.kind {
    case .segmentHeader:
      guard isRepeated else { throw reject("unexpected segment header between records") }
      return
    case .entry:
      guard state.terms.accepts(mark.index) else { throw reject("the entry leaves a gap") }
      state.terms.append(mark)
      try replay(.entry(index: mark.index, term: mark.term, payload: payload))
    case .hardState:
      guard let hardState = HardState(payload) else { throw reject("a hard state of the wrong length") }
      state.hardState = hardState
      try replay(.hardState(hardState))
    case .snapshot:
      state.snapshot = mark
      if !isRepeated { _ = state.terms.snapshot(mark) }
      try replay(.snapshot(mark))
    case .metadata:
      // Metadata must fit in the next segment's first block, which repeats it.
      guard payload.count <= WAL.maximumMetadata else { throw reject("metadata of \(payload.count) bytes") }
      state.metadata = Array(payload)
      try replay(.metadata(payload))
    }
    records += 1
  }
}
