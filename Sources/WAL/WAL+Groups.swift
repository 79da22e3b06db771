/// Group submission, completion and acknowledgement, and segment rotation.
extension WAL {
  /// Retries the writes that hit a full disk, then seals the open group, if any, and starts its write. Waits for the
  /// oldest write if the in-flight limit is reached, and for all writes if the segment is full. Returns the number of
  /// the last group submitted.
  ///
  /// `noSpace` is not latched. The group stays open, and a later call retries it.
  @discardableResult
  package func submit() throws(WALError) -> UInt64 {
    owner.assertHere()
    try check()
    try retryFailedWrites()
    if active.isComplete { try rotate() }
    guard !open.isEmpty else { return lastGroup }
    if UInt64(open.span) > active.room { try rotate() }
    if !active.isFilled, pool.isReady { try switchToSpare() }
    while free.isEmpty { try takeCompletions(wait: true) }
    try start(open, last: state.terms.last)
    if active.needsSpare {
      active.hasRequestedSpare = true
      do { try pool.prepare() } catch { throw latch(error) }
    }
    open = free.removeLast()
    openMaximumIndex = 0
    submittedState = state
    return lastGroup
  }

  /// Seals a group at the segment's end and starts its write.
  private func start(_ group: GroupBuffer, last: LogMark) throws(WALError) {
    let place = LogPosition(generation: active.generation, offset: active.end)
    assert(durablePosition <= place && UInt64(group.span) <= active.size - active.end)
    let sealed = group.seal(at: place, durable: durablePosition, last: last, chain: active.chain, salt: active.salt)
    do {
      try device.beginWrite(active.file, sealed.bytes, at: active.end, slot: group.slot)
    } catch {
      throw latch(error)
    }
    lastGroup += 1
    recordGroupRun(length: sealed.bytes.count)
    inFlight.append(
      GroupInFlight(
        number: lastGroup, buffer: group, offset: active.end, length: sealed.bytes.count, lastIndex: last.index))
    active.end += UInt64(sealed.bytes.count)
    active.chain = sealed.chain
    active.maximumIndex = max(active.maximumIndex, openMaximumIndex)
    isMarked = false
  }

  /// Retries the writes that hit a full disk, oldest first. No later group is acknowledged until they are durable.
  private func retryFailedWrites() throws(WALError) {
    guard inFlight.contains(where: \.isRejected) else { return }
    try settle()
    while let i = inFlight.firstIndex(where: \.isRejected) {
      let group = inFlight[i]
      inFlight[i].isRejected = false
      inFlight[i].isDone = false
      do {
        try device.beginWrite(active.file, group.buffer.sealed, at: group.offset, slot: group.buffer.slot)
      } catch {
        throw latch(error)
      }
      try settle()
      if inFlight.first?.number == group.number { throw noSpaceError }
    }
  }

  private var noSpaceError: WALError { .noSpace(operation: "write", file: active.file.name) }

  /// Waits until every write in flight has completed, successfully or not.
  private func settle() throws(WALError) {
    while inFlight.contains(where: { !$0.isDone }) { try collect(wait: true) }
  }

  /// Collects completions and returns the durable prefix. With `wait` and writes in flight, it blocks until that prefix
  /// has grown, or throws `noSpace` if it cannot grow.
  @discardableResult
  package func reap(wait: Bool) throws(WALError) -> DurablePoint {
    owner.assertHere()
    try check()
    let before = durableGroup
    if !inFlight.isEmpty { try takeCompletions(wait: false) }
    while wait, durableGroup == before, !inFlight.isEmpty { try takeCompletions(wait: true) }
    return durable
  }

  /// The durable prefix as of the last collected completion.
  package var durable: DurablePoint {
    if mutant(.acknowledgesAtSubmission) {
      let last = submittedState.terms.last
      return DurablePoint(group: lastGroup, index: last.index, term: last.term)
    }
    return DurablePoint(group: durableGroup, index: durableIndex, term: state.terms.term(at: durableIndex) ?? 0)
  }

  /// Collects all available completions. With `wait`, it waits for at least one, or throws `noSpace` if only writes
  /// that hit a full disk remain.
  private func takeCompletions(wait: Bool) throws(WALError) {
    if wait, !inFlight.isEmpty, inFlight.allSatisfy(\.isDone) { throw noSpaceError }
    try collect(wait: wait)
  }

  private func collect(wait: Bool) throws(WALError) {
    var wait = wait
    do {
      while inFlight.contains(where: { !$0.isDone }), let completion = try device.takeCompletion(wait: wait) {
        wait = false
        try complete(completion)
      }
    } catch {
      throw latch(error)
    }
  }

  private func complete(_ completion: WriteCompletion) throws(WALError) {
    guard let i = inFlight.firstIndex(where: { $0.buffer.slot == completion.slot && !$0.isDone }) else {
      throw .system(operation: "completion of an unknown write", file: active.file.name, code: 5)
    }
    // Whatever the outcome, the device is done with the buffer.
    inFlight[i].isDone = true
    let group = inFlight[i]
    if completion.result < 0, !mutant(.goesOnAfterFailedWrite) {
      let error = WALError.failed("write", active.file.name, Int32(clamping: -completion.result))
      guard case .noSpace = error else { throw error }
      inFlight[i].isRejected = true
      return
    }
    // A short write means a full disk or a size limit. The retry reports the cause.
    guard
      completion.result == group.length || mutant(.ignoresShortWrites)
        || mutant(.goesOnAfterFailedWrite)
    else {
      inFlight[i].isRejected = true
      return
    }
    if mutant(.acknowledgesOutOfOrder) {
      durableIndex = max(durableIndex, group.lastIndex)
      durableGroup = max(durableGroup, group.number)
    }
    advance()
  }

  /// Acknowledges only the contiguous prefix, because a group after one that is still in flight may be lost with it.
  private func advance() {
    while let group = inFlight.first, group.isDone, !group.isRejected {
      durableIndex = group.lastIndex
      durableGroup = group.number
      durablePosition = LogPosition(generation: active.generation, offset: group.offset + UInt64(group.length))
      group.buffer.reset()
      free.append(group.buffer)
      inFlight.removeFirst()
    }
  }

  /// Waits until nothing is in flight.
  func drain() throws(WALError) {
    while !inFlight.isEmpty { try takeCompletions(wait: true) }
  }

  /// Switches from a merely preallocated segment to a zero-filled spare. On a full disk, it stays in the old segment.
  private func switchToSpare() throws(WALError) {
    do { try rotate() } catch {
      guard case .noSpace = error, failure == nil else { throw error }
    }
  }

  /// Continues in a new segment. The old one is fully durable first, so a segment with a successor has no torn tail.
  private func rotate() throws(WALError) {
    try drain()
    assert(durablePosition == LogPosition(generation: active.generation, offset: active.end))
    var begun = false
    do {
      let header = SegmentHeader(
        store: recovery.storeID, generation: active.generation + 1, segmentSize: UInt64(options.segmentSize),
        predecessor: durablePosition, predecessorChain: active.chain, floor: submittedState.terms.last, filled: false)
      let next = try ActiveSegment.make(
        device, pool, header, submittedState, begun: &begun)
      if !active.isFilled { ActiveSegment.cut(device, active.file, to: active.end) }
      device.close(active.file)
      sealed.append(
        SealedSegment(
          generation: active.generation, maximumIndex: active.maximumIndex, isReusable: active.isFilled))
      active = next
      durablePosition = LogPosition(generation: next.generation, offset: next.end)
    } catch {
      if case .noSpace = error, !begun { throw error }
      throw latch(error)
    }
  }

  /// Retires the oldest segments that hold no entry above `index`, including superseded entries. Call it once a
  /// checkpoint that covers `index` is durable.
  package func recycle(through index: UInt64) throws(WALError) {
    try check()
    let count = mutant(.recyclesTooMuch) ? sealed.count : sealed.prefix { $0.maximumIndex <= index }.count
    guard count > 0 else { return }
    let segments = sealed.prefix(count).map { (name: segmentName($0.generation), isReusable: $0.isReusable) }
    dropGroupRuns(through: sealed[count - 1].generation)
    sealed.removeFirst(count)
    do { try pool.retire(segments) } catch { throw latch(error) }
  }

  /// Removes the spares to free disk space for other files.
  package func dropSpares() throws(WALError) {
    try check()
    do { try pool.drop() } catch { throw latch(error) }
  }

  /// Writes an empty group that records the whole log as durable. After a clean shutdown, corruption thus cannot be
  /// mistaken for a torn tail.
  func writeClosingMark() throws(WALError) {
    guard !isMarked, inFlight.isEmpty, active.end + UInt64(blockSize) <= active.size else { return }
    let place = LogPosition(generation: active.generation, offset: active.end)
    let sealed = open.seal(
      at: place, durable: durablePosition, last: state.terms.last, chain: active.chain, salt: active.salt)
    do {
      try device.writeDurable(active.file, sealed.bytes, at: active.end)
    } catch {
      throw latch(error)
    }
    active.end += UInt64(sealed.bytes.count)
    isMarked = true
  }
}
