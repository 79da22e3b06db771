/// Groups: from the open one to the acknowledged prefix, and over the border of a segment.
extension WAL {
  /// Closes the open group and starts its write; with nothing open it does nothing. Waits for the oldest write when as
  /// many as allowed are in flight, and for all of them when the segment is full. Returns the number of the last group
  /// submitted.
  ///
  /// `noSpace` is not latched: the group stays open, a later call tries again.
  @discardableResult
  package func submit() throws(WALError) -> UInt64 {
    owner.assertHere()
    try check()
    try writeRefused()
    if active.isComplete { try rotate() }
    guard !open.isEmpty else { return lastGroup }
    if UInt64(open.span) > active.room { try rotate() }
    if !active.isFilled, pool.isReady { try changeOver() }
    while free.isEmpty { try takeCompletions(wait: true) }
    try start(open, last: state.terms.last)
    if active.needsSpare {
      active.hasAskedForSpare = true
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
    noteStretch(length: sealed.bytes.count)
    inFlight.append(
      GroupInFlight(
        number: lastGroup, buffer: group, offset: active.end, length: sealed.bytes.count, lastIndex: last.index))
    active.end += UInt64(sealed.bytes.count)
    active.chain = sealed.chain
    active.maximumIndex = max(active.maximumIndex, openMaximumIndex)
    isMarked = false
  }

  /// Writes again what the disk had no room for, oldest first: until all of it is durable nothing behind it counts.
  private func writeRefused() throws(WALError) {
    guard inFlight.contains(where: \.isRefused) else { return }
    try settle()
    while let i = inFlight.firstIndex(where: \.isRefused) {
      let group = inFlight[i]
      inFlight[i].isRefused = false
      inFlight[i].isDone = false
      do {
        try device.beginWrite(active.file, group.buffer.sealed, at: group.offset, slot: group.buffer.slot)
      } catch {
        throw latch(error)
      }
      try settle()
      if inFlight.first?.number == group.number { throw noRoom }
    }
  }

  private var noRoom: WALError { .noSpace(operation: "write", file: active.file.name) }

  /// Waits until the device has none of the log's writes.
  private func settle() throws(WALError) {
    while inFlight.contains(where: { !$0.isDone }) { try collect(wait: true) }
  }

  /// Tells what is durable. With `wait`, and writes in flight, returns only when the durable prefix has grown; throws
  /// `noSpace` where it cannot.
  @discardableResult
  package func reap(wait: Bool) throws(WALError) -> DurablePoint {
    owner.assertHere()
    try check()
    let before = durableGroup
    if !inFlight.isEmpty { try takeCompletions(wait: false) }
    while wait, durableGroup == before, !inFlight.isEmpty { try takeCompletions(wait: true) }
    return durable
  }

  /// What is known to be durable without asking the device.
  package var durable: DurablePoint {
    if mutant(.acknowledgesAtSubmission) {
      let last = submittedState.terms.last
      return DurablePoint(group: lastGroup, index: last.index, term: last.term)
    }
    return DurablePoint(group: durableGroup, index: durableIndex, term: state.terms.term(at: durableIndex) ?? 0)
  }

  /// Takes all completions that are there, with `wait` at least one; throws `noSpace` where there is none to wait for.
  private func takeCompletions(wait: Bool) throws(WALError) {
    if wait, !inFlight.isEmpty, inFlight.allSatisfy(\.isDone) { throw noRoom }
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
      inFlight[i].isRefused = true
      return
    }
    // What ends a write early is a disk that has become full, or a limit: the next try tells.
    guard
      completion.result == group.length || mutant(.ignoresShortWrites)
        || mutant(.goesOnAfterFailedWrite)
    else {
      inFlight[i].isRefused = true
      return
    }
    if mutant(.acknowledgesOutOfOrder) {
      durableIndex = max(durableIndex, group.lastIndex)
      durableGroup = max(durableGroup, group.number)
    }
    advance()
  }

  /// Acknowledges the contiguous prefix: a group behind one that is still in flight may be lost with it.
  private func advance() {
    while let group = inFlight.first, group.isDone, !group.isRefused {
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

  /// Leaves a segment whose blocks were only reserved for a spare that was filled. Where the disk is too full for that, the old
  /// one does.
  private func changeOver() throws(WALError) {
    do { try rotate() } catch {
      guard case .noSpace = error, failure == nil else { throw error }
    }
  }

  /// Goes on in a new segment. All of the old one is durable then, so a segment with a successor has no torn tail.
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

  /// Gives back the oldest segments that hold no entry above `index`, superseded entries included. To be called when a
  /// checkpoint that contains everything up to `index` is durable.
  package func recycle(through index: UInt64) throws(WALError) {
    try check()
    let count = mutant(.recyclesTooMuch) ? sealed.count : sealed.prefix { $0.maximumIndex <= index }.count
    guard count > 0 else { return }
    let segments = sealed.prefix(count).map { (name: segmentName($0.generation), isReusable: $0.isReusable) }
    forgetStretches(through: sealed[count - 1].generation)
    sealed.removeFirst(count)
    do { try pool.retire(segments) } catch { throw latch(error) }
  }

  /// Removes the spares: somebody else needs the room on the disk.
  package func dropSpares() throws(WALError) {
    try check()
    do { try pool.drop() } catch { throw latch(error) }
  }

  /// An empty group that knows all before it to be durable: after a clean stop no damage passes for a torn tail.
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
