// The model's reader process: it claims a block, runs its transactions and gives the block up.

extension SharingModel {
  struct Reader {
    enum Phase {
      case lock, clearSlot, setUsed, setBit
      case raiseUsed, loadCurrent, storeSlot, fence, copyWord, reload, read
      case clearBit, unlock, ended
    }

    var phase = Phase.lock
    /// The slot or descriptor word that a repeated phase is at.
    var cursor: UInt8 = 0
    var finishedTransactions: UInt8 = 0
    var used: UInt8 = 1
    /// The value of `current` that the reader is pinning.
    var pinned = Word()
    var copy = InlineArray<3, Word>(repeating: Word())
    /// The value of `current` for which `copy` was validated.
    var cached = Word()

    var ownsBlock: Bool { phase != .lock && phase != .ended }

    /// Repeats the phase `count` times, then goes to `next`.
    mutating func advance(of count: Int, then next: Phase) {
      cursor += 1
      if cursor == count { (cursor, phase) = (0, next) }
    }
  }
}

extension SharingModel.State {
  mutating func stepReader(_ id: Int, _ run: Model.Run, _ events: inout Set<Model.Event>) {
    switch readers[id].phase {
    case .lock, .clearSlot, .setUsed, .setBit: claim(id, run, &events)
    case .raiseUsed, .loadCurrent, .storeSlot, .fence, .copyWord, .reload, .read: transact(id, run, &events)
    case .clearBit:
      memory.store(Model.Word(), to: .bit(run.scenario.readers[id].block), by: id)
      readers[id].phase = .unlock
    case .unlock: if memory.isDrained(id) { endReader(id, run) }
    case .ended: break
    }
  }

  /// Releases the block's lock, as closing and dying both do.
  mutating func endReader(_ id: Int, _ run: Model.Run) {
    isLocked[run.scenario.readers[id].block] = false
    readers[id] = Model.Reader(phase: .ended)
  }

  private mutating func claim(_ id: Int, _ run: Model.Run, _ events: inout Set<Model.Event>) {
    let block = run.scenario.readers[id].block
    switch readers[id].phase {
    case .lock:
      let isNext = (0..<id).allSatisfy { run.scenario.readers[$0].block != block || readers[$0].phase == .ended }
      guard isNext, !isLocked[block] else { return }
      if memory[.slot(block, 0)].transaction != 0 { events.insert(.inheritedPin) }
      isLocked[block] = true
      readers[id].phase = .clearSlot
    case .clearSlot:
      memory.store(Model.Word(), to: .slot(block, Int(readers[id].cursor)), by: id)
      readers[id].advance(of: Model.slots, then: .setUsed)
    case .setUsed:
      memory.store(Model.Word(readers[id].used), to: .used(block), by: id)
      readers[id].phase = .setBit
    default:
      memory.store(Model.Word(1), to: .bit(block), by: id)
      beginTransaction(id, run)
    }
  }

  private mutating func beginTransaction(_ id: Int, _ run: Model.Run) {
    let slots = run.scenario.readers[id].slots
    let next = Int(readers[id].finishedTransactions)
    guard next < slots.count else { return readers[id] = Model.Reader(phase: .clearBit) }
    readers[id].phase = slots[next] >= readers[id].used && run.mutant != .usedNotRaised ? .raiseUsed : .loadCurrent
  }

  private mutating func transact(_ id: Int, _ run: Model.Run, _ events: inout Set<Model.Event>) {
    let reader = readers[id]
    let block = run.scenario.readers[id].block
    let slot = run.scenario.readers[id].slots[Int(reader.finishedTransactions)]
    switch reader.phase {
    case .raiseUsed:
      events.insert(.secondSlot)
      readers[id].used = UInt8(slot + 1)
      memory.store(Model.Word(readers[id].used), to: .used(block), by: id)
      readers[id].phase = .loadCurrent
    case .loadCurrent:
      readers[id].pinned = memory.load(.current, by: id)
      readers[id].phase = .storeSlot
    case .storeSlot:
      memory.store(Model.Word(transaction: reader.pinned.transaction), to: .slot(block, slot), by: id)
      readers[id].phase = .fence
    case .fence:
      guard memory.isDrained(id) || run.mutant == .noReaderFence else { return }
      if reader.cached == reader.pinned { events.insert(.cachedDescriptor) }
      readers[id].phase = reader.cached == reader.pinned ? .reload : .copyWord
    case .copyWord:
      let word = Int(reader.cursor)
      readers[id].cached = Model.Word()
      readers[id].copy[word] = memory.load(.descriptor(reader.pinned.value, word: word), by: id)
      readers[id].advance(of: Model.Snapshot.words, then: .reload)
    case .reload: validate(id, run, &events)
    default:
      memory.store(Model.Word(), to: .slot(block, slot), by: id, isRelease: true)
      readers[id].finishedTransactions += 1
      beginTransaction(id, run)
    }
  }

  private mutating func validate(_ id: Int, _ run: Model.Run, _ events: inout Set<Model.Event>) {
    let reader = readers[id]
    guard memory.load(.current, by: id) == reader.pinned || run.mutant == .noReload else {
      events.insert(.retry)
      readers[id] = Model.Reader(
        phase: .loadCurrent, finishedTransactions: reader.finishedTransactions, used: reader.used)
      return
    }
    readers[id].cached = reader.pinned
    readers[id].phase = .read
    let other = readers[1 - id]
    if other.phase == .read, other.pinned != reader.pinned { events.insert(.twoPins) }
  }
}
