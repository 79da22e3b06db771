// Opening, appending to and closing the log.
import NeedletailSystem

/// The write-ahead log: the only point where a write becomes durable.
///
/// Records accumulate in an open group. `submit` seals the group and starts one durable write. Up to `groupsInFlight`
/// writes run concurrently, and `reap` acknowledges their contiguous completed prefix. Records appended while writes
/// are in flight form the next group; there is no timer.
///
/// The first write error is latched: every later call throws it again. A full disk is the exception. The group's bytes
/// are still in memory, and are rewritten before anything else once there is space.
///
/// `@unchecked Sendable`: a log belongs to one thread at a time. It may be opened on one thread and handed to another
/// before the first `submit`; from then on all calls come from that thread, `close` included.
package final class WAL: @unchecked Sendable {
  /// The maximum size of the metadata, which is repeated in every segment's first block.
  package static let maximumMetadata = 2048

  /// The result of recovery at `open`.
  package let recovery: RecoveryReport
  package let device: any LogDevice
  let options: WALOptions
  let pool: SegmentPool
  // Only one thread at a time uses these fields and calls are not reentrant, so run-time exclusivity checks are
  // disabled.
  @exclusivity(unchecked) var active: ActiveSegment
  @exclusivity(unchecked) var sealed: [SealedSegment]
  /// The state including all appended records.
  @exclusivity(unchecked) var state: LogState
  /// The state including all submitted records. The next segment's header group repeats it.
  @exclusivity(unchecked) var submittedState: LogState
  /// The group that is being filled. `free` has the idle buffers.
  @exclusivity(unchecked) var open: GroupBuffer
  @exclusivity(unchecked) var openMaximumIndex: UInt64 = 0
  @exclusivity(unchecked) var free: [GroupBuffer]
  /// Submitted groups that are not acknowledged, oldest first.
  @exclusivity(unchecked) var inFlight: [GroupInFlight] = []
  @exclusivity(unchecked) var lastGroup: UInt64 = 0
  /// Everything before this position is durable.
  @exclusivity(unchecked) var durablePosition: LogPosition
  /// Invariant: `durableIndex` ≤ the `lastIndex` of every group in flight ≤ `state.terms.lastIndex`.
  @exclusivity(unchecked) var durableIndex: UInt64
  @exclusivity(unchecked) var durableGroup: UInt64 = 0
  /// The positions of the groups written since `open`, oldest first. They hold all entries after `lastUnreadable`.
  @exclusivity(unchecked) var groupRuns: [GroupRun] = []
  @exclusivity(unchecked) var lastUnreadable: UInt64
  /// `read` can deliver only entries above this index. Not inlined, because another module would check the exclusivity
  /// of each access at run time.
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
    /// Whether the write has completed, successfully or not.
    var isDone = false
    /// The write hit a full disk, and the same bytes must be written again.
    var isRejected = false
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
    open = buffers[0]
    free = Array(buffers.dropFirst())
  }

  deinit { release() }

  /// Opens the log in `directory`, which is created if missing, and replays its records in order. On return, all of
  /// them are durable and a new segment has begun, unless the disk is full.
  ///
  /// Throws `corrupt` or `missingSegment` if acknowledged records are lost. A torn tail is not an error, and is
  /// reported in `recovery`. An error thrown by `replay` becomes `replayRefused` unless it is a `WALError`.
  package static func open(
    directory: String, options: WALOptions = WALOptions(), replay: (RecoveredRecord) throws -> Void
  ) throws(WALError) -> WAL {
    try options.validate()
    return try open(
      device: try FileLogDevice(directory: directory, options: options), options: options, replay: replay)
  }

  /// Opens the log on any device.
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
      // The recovered log is usable without a new segment. The next `submit` retries creating it.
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

  // MARK: State

  /// Describes the I/O method for the server's log.
  package var summary: String { device.summary }
  /// An eventfd that is signalled when `reap` may make progress. The log never reads it, so poll it edge-triggered.
  package var completionDescriptor: Int32 { device.completionDescriptor }
  /// The last appended entry.
  package var last: LogMark { state.terms.last }
  /// The term of an entry, including unsubmitted ones. Nil if `index` is outside the log, and 0 if the term is unknown.
  package func term(at index: UInt64) -> UInt64? { state.terms.term(at: index) }
  /// Groups submitted and not yet acknowledged.
  package var groupsInFlight: Int { inFlight.count }
  /// Whether `submit` would start its write without waiting for an earlier one.
  package var canSubmit: Bool { !free.isEmpty }
  /// Whether records wait for `submit`.
  package var hasOpenGroup: Bool { !open.isEmpty }
  /// The end of the durable prefix. The next submitted group records it. Once that group is durable too, corruption
  /// before this position can be distinguished from a torn tail.
  package var durableEnd: LogPosition { durablePosition }
  /// The largest payload an entry may have.
  package var maximumPayload: Int {
    options.segmentSize - blockSize - closingReserve - GroupHeader.size - RecordHeader.size - 8
  }
  /// Whether a write or a new segment hit a full disk. `submit` retries, and throws `noSpace` while the disk is full.
  package var isFull: Bool { active.isComplete || inFlight.contains { $0.isRejected } }
  /// Segments of the log, the active one included.
  package var segmentCount: Int { sealed.count + 1 }
  /// An upper bound on the segments' disk usage.
  package var segmentBytes: Int { segmentCount * options.segmentSize }

  // MARK: Appending

  /// Copies an entry into the open group, superseding all entries at or above `index`. Returns the number of its group.
  /// If the open group is full, it is submitted first, which may block.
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

  /// Adds Raft's hard state. The caller decides whether to wait for durability: a new term or vote requires it, while a
  /// new commit index can go out with the next group.
  @discardableResult
  package func append(_ hardState: HardState) throws(WALError) -> UInt64 {
    try check()
    let group = try hardState.withBytes { payload throws(WALError) in
      try add(.hardState, LogMark(), payload)
    }
    state.hardState = hardState
    return group
  }

  /// Adds the marker of a durable snapshot. Unless the log holds exactly that entry, the log restarts after it.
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

  /// Adds the caller's metadata (IDs), at most `maximumMetadata` bytes. It replaces any earlier metadata.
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

  /// The entries from `index` on were superseded, so earlier groups no longer make those indexes durable.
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

  /// Latches the first error, and returns it from then on.
  func latch(_ error: WALError) -> WALError {
    if let failure { return failure }
    failure = error
    return error
  }

  /// Submits the open group, waits for all writes and writes the closing mark. Errors are latched in `failure` instead
  /// of thrown. Every later call throws.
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
    // Wait for the writes in flight, because the kernel still reads from their buffers. If waiting fails, leak the
    // buffers.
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
