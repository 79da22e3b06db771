import NeedletailThreads

/// The write-ahead log: the only point where a write becomes durable.
///
/// Records are gathered in an open group; `submit` closes the group and starts one durable write; up to
/// `groupsInFlight` such writes run at once, and `reap` acknowledges the contiguous prefix of them that is done. What is
/// queued while writes are in flight becomes the next group: there is no timer.
///
/// The first failed write is latched: every later call throws that same error. A write that finds the disk full is no such
/// failure: its bytes are still in memory and are written again, before anything else, when there is room.
///
/// `@unchecked Sendable`: a log belongs to one thread at a time. It may be opened on one thread and handed to another
/// before the first `submit`; from then on all calls come from that thread, `close` included.
package final class WAL: @unchecked Sendable {
  /// Payload bytes that metadata may have: it is repeated in every segment's first block.
  package static let maximumMetadata = 2048

  /// What opening found.
  package let recovery: RecoveryReport
  package let device: any LogDevice
  let options: WALOptions
  let pool: SegmentPool
  // One thread at a time has all of this, and no call comes back in before another has ended: nobody need look for that at each access.
  @exclusivity(unchecked) var active: ActiveSegment
  @exclusivity(unchecked) var sealed: [SealedSegment]
  /// The state with everything appended.
  @exclusivity(unchecked) var state: LogState
  /// The state with everything submitted: what the header of the next segment repeats.
  @exclusivity(unchecked) var submittedState: LogState
  /// The group being gathered, and the buffers at rest.
  @exclusivity(unchecked) var open: GroupBuffer
  @exclusivity(unchecked) var openMaximumIndex: UInt64 = 0
  @exclusivity(unchecked) var free: [GroupBuffer]
  /// Submitted groups that are not acknowledged, oldest first.
  @exclusivity(unchecked) var inFlight: [GroupInFlight] = []
  @exclusivity(unchecked) var lastGroup: UInt64 = 0
  /// Everything before this place is durable.
  @exclusivity(unchecked) var durablePosition: LogPosition
  /// Invariant: `durableIndex` ≤ the index of every group in flight's log end ≤ `state.terms.lastIndex`.
  @exclusivity(unchecked) var durableIndex: UInt64
  @exclusivity(unchecked) var durableGroup: UInt64 = 0
  /// Where this life's groups lie, oldest first, and the entry behind which they hold all.
  @exclusivity(unchecked) var stretches: [Stretch] = []
  @exclusivity(unchecked) var lastUnreadable: UInt64
  /// Not inlined: another module would check each access at run time.
  @inline(never) package var readableAfter: UInt64 { lastUnreadable }
  /// Whether the last thing written is a closing mark.
  @exclusivity(unchecked) var isMarked = false
  @exclusivity(unchecked) var failure: WALError?
  @exclusivity(unchecked) var isClosed = false
  let owner = ThreadOwner()

  /// One write in flight.
  struct GroupInFlight {
    var number: UInt64
    var buffer: GroupBuffer
    var offset: UInt64
    var length: Int
    /// The last entry of the log after this group, lowered when later records supersede it.
    var lastIndex: UInt64
    /// Whether the device is done with it,
    var isDone = false
    /// and had no room: the same bytes must be written again.
    var isRefused = false
  }

  init(
    _ device: any LogDevice, _ options: WALOptions, _ pool: SegmentPool, _ active: ActiveSegment,
    _ sealed: [SealedSegment], _ state: LogState, _ recovery: RecoveryReport
  ) {
    self.device = device
    self.options = options
    self.pool = pool
    self.active = active
    self.sealed = sealed
    self.state = state
    self.recovery = recovery
    submittedState = state
    durablePosition = LogPosition(generation: active.generation, offset: active.end)
    durableIndex = state.terms.lastIndex
    lastUnreadable = state.terms.lastIndex
    let buffers = (0...min(options.groupsInFlight, device.maximumInFlight)).map {
      GroupBuffer(slot: $0, capacity: options.groupSize)
    }
    device.adopt(buffers: buffers.map(\.memory))
    open = buffers[0]
    free = Array(buffers.dropFirst())
  }

  deinit { release() }

  /// Opens the log in `directory`, which is made when missing, and replays what it holds, in log order. On return all
  /// of it is durable and a new segment has begun.
  ///
  /// Errors: `corrupt` or `missingSegment` when acknowledged records are damaged; a torn tail is no error but reported
  /// in `recovery`. An error thrown by `replay` becomes `replayRefused` unless it is a `WALError`.
  package static func open(
    directory: String, options: WALOptions = WALOptions(), replay: (RecoveredRecord) throws -> Void
  ) throws(WALError) -> WAL {
    try options.validate()
    return try open(
      device: try FileLogDevice(directory: directory, options: options), options: options, replay: replay)
  }

  /// The same over any device.
  package static func open(
    device: any LogDevice, options: WALOptions, replay: (RecoveredRecord) throws -> Void
  ) throws(WALError) -> WAL {
    try options.validate()
    var recovery = Recovery(device, options)
    let found = try recovery.run { record throws(WALError) in
      do {
        try replay(record)
      } catch let error as WALError {
        throw error
      } catch {
        throw .replayRefused(String(describing: error))
      }
    }
    let pool = SegmentPool(
      device, segmentSize: options.segmentSize, sparesMax: options.sparesMax, background: options.background,
      spares: found.spares, nextNumber: found.nextSpare)
    var begun = false
    let header = SegmentHeader(
      store: found.store, generation: found.predecessor.generation + 1, segmentSize: UInt64(options.segmentSize),
      predecessor: found.predecessor, predecessorChain: found.chain, floor: recovery.state.terms.last, filled: false)
    let active: ActiveSegment
    do {
      active = try ActiveSegment.make(device, pool, header, recovery.state, begun: &begun)
    } catch {
      // What the log holds is good without another segment: the next `submit` tries again.
      guard case .noSpace = error, !begun, let last = recovery.takeLast() else { throw error }
      active = try .complete(device, last, end: found.predecessor.offset, chain: found.chain)
    }
    if !active.isComplete {
      do { try recovery.cut(at: found.predecessor) } catch {
        device.close(active.file)
        throw error
      }
    }
    let wal = WAL(device, options, pool, active, recovery.sealed, recovery.state, found.report)
    try pool.start()
    return wal
  }

  // MARK: What the log knows

  /// How groups reach the disk, in words for the log line.
  package var summary: String { device.summary }
  /// An eventfd that is signalled when `reap` may have news. The log never reads it: watch it for edges.
  package var completionDescriptor: Int32 { device.completionDescriptor }
  /// The last appended entry.
  package var last: LogMark { state.terms.last }
  /// The term of an entry of the present log, appended ones included; nil outside, 0 when unknown.
  package func term(at index: UInt64) -> UInt64? { state.terms.term(at: index) }
  /// Groups submitted and not yet acknowledged.
  package var groupsInFlight: Int { inFlight.count }
  /// Whether `submit` would start its write without waiting for an earlier one.
  package var canSubmit: Bool { !free.isEmpty }
  /// Whether records wait for `submit`.
  package var hasOpenGroup: Bool { !open.isEmpty }
  /// Where the durable prefix of the log ends. A group that is submitted now knows it, so that once that group is durable
  /// too, damage before this place is told from a torn tail.
  package var durableEnd: LogPosition { durablePosition }
  /// The largest payload an entry may have.
  package var maximumPayload: Int {
    options.segmentSize - blockSize - closingReserve - GroupHeader.size - RecordHeader.size - 8
  }
  /// Whether the disk had no room for a write or a segment. `submit` tries again, and throws `noSpace` while it is so.
  package var isFull: Bool { active.isComplete || inFlight.contains { $0.isRefused } }
  /// Segments of the log, the active one included.
  package var segmentCount: Int { sealed.count + 1 }
  /// What they may take of the disk.
  package var segmentBytes: Int { segmentCount * options.segmentSize }

  // MARK: Appending

  /// Adds an entry to the open group, copying the bytes; all entries at or above `index` are superseded. Returns the
  /// number of the group it goes with. When the group is full it is submitted first, which may wait.
  @discardableResult
  package func append(index: UInt64, term: UInt64, payload: UnsafeRawBufferPointer) throws(WALError) -> UInt64 {
    try check()
    guard state.terms.accepts(index) else { throw .indexGap(last: state.terms.lastIndex, index: index) }
    guard payload.count <= maximumPayload else {
      throw .recordTooLarge(length: payload.count, limit: maximumPayload)
    }
    let group = try add(.entry, LogMark(index: index, term: term), payload)
    state.terms.append(LogMark(index: index, term: term))
    openMaximumIndex = max(openMaximumIndex, index)
    supersede(from: index)
    return group
  }

  /// Adds Raft's hard state. Whether it must be durable before going on is the caller's to know: a change of term or
  /// vote must, a commit index alone rides with the next group.
  @discardableResult
  package func append(_ hardState: HardState) throws(WALError) -> UInt64 {
    try check()
    let group = try hardState.withBytes { payload throws(WALError) in
      try add(.hardState, LogMark(), payload)
    }
    state.hardState = hardState
    return group
  }

  /// Adds the mark of a durable snapshot. If the log does not hold that very entry, it restarts after it.
  @discardableResult
  package func append(snapshot mark: LogMark) throws(WALError) -> UInt64 {
    try check()
    let group = try add(.snapshot, mark, UnsafeRawBufferPointer(start: nil, count: 0))
    state.snapshot = mark
    if state.terms.snapshot(mark) {
      supersede(from: mark.index)
      lastUnreadable = max(lastUnreadable, mark.index)
    }
    return group
  }

  /// Adds the caller's metadata (ids), at most `maximumMetadata` bytes; it replaces what was there.
  @discardableResult
  package func append(metadata: [UInt8]) throws(WALError) -> UInt64 {
    try check()
    guard metadata.count <= Self.maximumMetadata else {
      throw .recordTooLarge(length: metadata.count, limit: Self.maximumMetadata)
    }
    let group = try metadata.withBytes { payload throws(WALError) in try add(.metadata, LogMark(), payload) }
    state.metadata = metadata
    return group
  }

  private func add(
    _ kind: RecordHeader.Kind, _ mark: LogMark, _ payload: UnsafeRawBufferPointer
  ) throws(WALError) -> UInt64 {
    if !open.isEmpty, !open.hasRoom(RecordHeader.recordSize(payload.count)) { try submit() }
    open.append(kind: kind, index: mark.index, term: mark.term, payload: payload)
    return lastGroup + 1
  }

  /// Entries from `index` on are no longer what earlier groups made durable.
  private func supersede(from index: UInt64) {
    let kept = index - min(index, 1)
    durableIndex = min(durableIndex, kept)
    for i in inFlight.indices { inFlight[i].lastIndex = min(inFlight[i].lastIndex, kept) }
  }

  // MARK: Failing and closing

  /// Throws the latched error, if any.
  package func check() throws(WALError) {
    if let failure { throw failure }
    if isClosed { throw .closed }
    do { try pool.check() } catch { throw latch(error) }
  }

  /// Remembers the first error for good.
  func latch(_ error: WALError) -> WALError {
    if let failure { return failure }
    failure = error
    return error
  }

  /// Submits what is open, waits for everything in flight and writes a mark that says so. Errors are latched as ever;
  /// `failure` tells. After it every call throws.
  package func close() {
    guard !isClosed else { return }
    if failure == nil { try? finish() }
    release()
    isClosed = true
  }

  private func finish() throws(WALError) {
    try submit()
    try drain()
    try writeClosingMark()
  }

  private func release() {
    guard !isClosed else { return }
    isClosed = true
    pool.stop()
    // The kernel still reads from the buffers of writes in flight.
    do {
      while !inFlight.allSatisfy(\.isDone) {
        guard let completion = try device.takeCompletion(wait: true) else { break }
        for i in inFlight.indices where inFlight[i].buffer.slot == completion.slot { inFlight[i].isDone = true }
      }
    } catch {
      for group in inFlight where !group.isDone { _ = Unmanaged.passRetained(group.buffer) }
    }
    device.close(active.file)
    device.shutdown()
  }
}

extension [UInt8] {
  /// `withUnsafeBytes` with a typed error.
  fileprivate func withBytes<R>(_ body: (UnsafeRawBufferPointer) throws(WALError) -> R) throws(WALError) -> R {
    let result: Result<R, WALError> = withUnsafeBytes { bytes in
      do { return .success(try body(bytes)) } catch let error as WALError { return .failure(error) } catch {
        return .failure(.replayRefused(String(describing: error)))
      }
    }
    return try result.get()
  }
}
