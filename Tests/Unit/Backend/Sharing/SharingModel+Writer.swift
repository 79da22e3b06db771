// The model's writer process: commits, checkpoints, sweeps of dead readers' blocks, and restarts.

extension SharingModel {
  struct Writer {
    static let process = 2

    enum Phase {
      case beginJob, beginTurn, recover
      case invalidateList, writeList, validateList
      case fillDescriptor, storeCurrent, fence
      case tryLock, clearSlot, clearBit, unlock
      case scanBit, scanUsed, scanSlot
    }

    /// A page that was part of the transactions `born..<freed`. The page is not waiting if `freed` is 0.
    struct Waiting {
      var born: UInt8 = 0
      var freed: UInt8 = 0

      func isHeld(by transaction: UInt8) -> Bool { transaction != 0 && born <= transaction && transaction < freed }
    }

    var phase = Phase.beginJob
    var life: UInt8 = 0
    var nextJob: UInt8 = 0
    var snapshot = Snapshot()
    /// The descriptor of `snapshot`.
    var descriptor: UInt8 = 0
    var isFree = InlineArray<8, Bool>(repeating: false)
    var waiting = InlineArray<8, Waiting>(repeating: Waiting())
    /// The limit that the previous writer exported, until the first scan after a restart. Otherwise 0.
    var inheritedLimit: UInt8 = 0
    /// The position of a repeated phase: the block, the slot or descriptor word, and the block's `used` count.
    var block: UInt8 = 0
    var cursor: UInt8 = 0
    var used: UInt8 = 0
    var holdsLock = false
    /// What the scan has read from each slot.
    var pins = InlineArray<4, UInt8>(repeating: 0)
    /// Not part of the protocol: whether all readers had ended before this sweep, and whether it cleared a pin.
    var sweepsAlone = false
    var sweptPin = false

    /// Goes to the next block in phase `again`. Returns false after the last block.
    mutating func nextBlock(_ again: Phase, _ run: Run) -> Bool {
      (block, cursor, used, phase) = (block + 1, 0, 0, again)
      if block < blocks, run.scenario.readers.contains(where: { $0.block >= block }) { return true }
      block = 0
      return false
    }
  }
}

extension SharingModel.State {
  private var process: Int { Model.Writer.process }

  mutating func stepWriter(_ run: Model.Run, _ events: inout Set<Model.Event>) throws(Model.Violation) {
    switch writer.phase {
    case .beginJob: try beginJob(run, &events)
    case .beginTurn: beginTurn(run, &events)
    case .recover: recover(run, &events)
    case .invalidateList, .writeList, .validateList: handOver(run)
    case .fillDescriptor, .storeCurrent, .fence: export(run)
    case .tryLock, .clearSlot, .clearBit, .unlock: sweep(run, &events)
    case .scanBit, .scanUsed, .scanSlot: if !scan(run) { try reclaim(run, &events) }
    }
  }

  mutating func killWriter(_ run: Model.Run) {
    if writer.holdsLock { isLocked[Int(writer.block)] = false }
    writer = Model.Writer(phase: run.scenario.takesTurns ? .beginTurn : .recover, life: writer.life + 1)
  }

  private mutating func beginJob(_ run: Model.Run, _ events: inout Set<Model.Event>) throws(Model.Violation) {
    let jobs = run.scenario.lives[Int(writer.life)]
    guard writer.nextJob < jobs.count else { return }
    switch jobs[Int(writer.nextJob)] {
    case .commit(let tree): try writePage(of: tree, &events)
    case .checkpoint:
      guard memory.isDrained(process) else { return }
      durable = writer.snapshot
      writer.phase = .scanBit
    case .handOver: writer.phase = .invalidateList
    case .sweep:
      writer.sweepsAlone = run.scenario.readers.indices.allSatisfy { readers[$0].phase == .ended }
      writer.phase = run.mutant == .noSweep ? .scanBit : .tryLock
    }
    writer.nextJob += 1
  }

  /// Copies a tree's page to the lowest free page, or to a new one.
  private mutating func writePage(of tree: Int, _ events: inout Set<Model.Event>) throws(Model.Violation) {
    let limit = Int(writer.snapshot.limit)
    let page = (0..<limit).first { writer.isFree[$0] } ?? limit
    // A writer that repeats a transaction's number would leave the same word in the page.
    for id in readers.indices where readers[id].phase == .read {
      if (0..<Model.trees).contains(where: { Model.Root(readers[id].copy[$0]).page == page }) { throw .wrongPage }
    }
    if page == limit { writer.snapshot.limit += 1 } else { events.insert(.reuse) }
    let old = writer.snapshot.roots[tree]
    let transaction = writer.snapshot.transaction + 1
    writer.snapshot.transaction = transaction
    writer.snapshot.roots[tree] = Model.Root(page: page, born: transaction)
    writer.isFree[page] = false
    writer.waiting[old.page] = .init(born: old.born, freed: transaction)
    memory.store(Model.Word(transaction: transaction), to: .page(page), by: process)
    writer.descriptor ^= 1
    writer.phase = .fillDescriptor
  }

  /// Recovers the checkpoint, and checkpoints it again under the first transaction of a new range.
  private mutating func recover(_ run: Model.Run, _ events: inout Set<Model.Event>) {
    let current = memory[.current]
    writer.inheritedLimit = max(durable.limit, memory[.descriptor(current.value, word: Model.trees)].value)
    durable.transaction = (durable.transaction / Model.transactionsPerOpen + 1) * Model.transactionsPerOpen
    // The next restart learns from this export which pages old readers may still use.
    if run.mutant != .restartExportsCheckpointLimit { durable.limit = writer.inheritedLimit }
    writer.snapshot = durable
    writer.descriptor = run.mutant == .restartFillsFirstDescriptor ? 0 : current.value ^ 1
    writer.phase = .fillDescriptor
    for id in readers.indices where readers[id].phase == .read {
      let lives = (durable.transaction - readers[id].pinned.transaction - 1) / Model.transactionsPerOpen + 1
      events.insert(lives == 1 ? .restartUnderPin : .twoRestartsUnderPin)
    }
  }

  private mutating func export(_ run: Model.Run) {
    switch writer.phase {
    case .fillDescriptor:
      let word = Int(writer.cursor)
      memory.store(writer.snapshot.word(word), to: .descriptor(writer.descriptor, word: word), by: process)
      writer.cursor += 1
      if writer.cursor == Model.Snapshot.words { (writer.cursor, writer.phase) = (0, .storeCurrent) }
    case .storeCurrent:
      let current = Model.Word(writer.descriptor, transaction: writer.snapshot.transaction)
      memory.store(current, to: .current, by: process, isRelease: run.mutant != .relaxedPublication)
      writer.phase = .fence
    default: if memory.isDrained(process) || run.mutant == .noWriterFence { writer.phase = .scanBit }
    }
  }

  private mutating func sweep(_ run: Model.Run, _ events: inout Set<Model.Event>) {
    let block = Int(writer.block)
    let unlocksEarly = run.mutant == .bitClearedAfterUnlock
    switch writer.phase {
    case .tryLock:
      guard !isLocked[block], memory.load(.bit(block), by: process).value != 0 else { return sweepNextBlock(run) }
      writer.holdsLock = run.mutant != .unlockedClearing
      isLocked[block] = writer.holdsLock
      writer.phase = .clearSlot
    case .clearSlot:
      let slot = Model.Location.slot(block, Int(writer.cursor))
      if memory[slot].transaction != 0 {
        writer.sweptPin = true
        events.insert(.sweptPin)
      }
      memory.store(Model.Word(), to: slot, by: process)
      writer.cursor += 1
      if writer.cursor == Model.slots { writer.phase = unlocksEarly ? .unlock : .clearBit }
    case .clearBit:
      memory.store(Model.Word(), to: .bit(block), by: process)
      if unlocksEarly { sweepNextBlock(run) } else { writer.phase = .unlock }
    default:
      // The kernel's unlock is a release operation.
      guard memory.isDrained(process) else { return }
      if writer.holdsLock { isLocked[block] = false }
      writer.holdsLock = false
      if unlocksEarly { writer.phase = .clearBit } else { sweepNextBlock(run) }
    }
  }

  private mutating func sweepNextBlock(_ run: Model.Run) {
    if !writer.nextBlock(.tryLock, run) { writer.phase = .scanBit }
  }

  /// Reads one word of the reader table. Returns false when the scan is complete.
  private mutating func scan(_ run: Model.Run) -> Bool {
    let block = Int(writer.block)
    switch writer.phase {
    case .scanBit:
      writer.phase = .scanUsed
      if memory.load(.bit(block), by: process).value != 0 { return true }
    case .scanUsed:
      writer.used = memory.load(.used(block), by: process).value
      writer.phase = .scanSlot
    default:
      let slot = Int(writer.cursor)
      writer.pins[block * Model.slots + slot] = memory.load(.slot(block, slot), by: process).transaction
      writer.cursor += 1
    }
    return writer.cursor < writer.used || writer.nextBlock(.scanBit, run)
  }

  /// The reclaimer's rule: a page is reusable if no pinned, durable or published transaction contains it.
  private mutating func reclaim(_ run: Model.Run, _ events: inout Set<Model.Event>) throws(Model.Violation) {
    if writer.inheritedLimit != 0 { adoptFreePages(run) }
    for page in 0..<Model.pages where writer.waiting[page].freed != 0 {
      let waiting = writer.waiting[page]
      if waiting.isHeld(by: durable.transaction) || waiting.isHeld(by: writer.snapshot.transaction) { continue }
      if writer.pins.indices.contains(where: { waiting.isHeld(by: writer.pins[$0]) }) {
        if writer.sweepsAlone { throw .leakedPage }
        events.insert(.heldForReader)
        continue
      }
      if writer.sweptPin { events.insert(.freedBySweep) }
      writer.waiting[page] = .init()
      writer.isFree[page] = true
    }
    writer.pins = .init(repeating: 0)
    (writer.sweepsAlone, writer.sweptPin, writer.phase) = (false, false, .beginJob)
  }

  /// Restart protection: any pin of an earlier writer's transaction holds every page outside the checkpoint.
  private mutating func adoptFreePages(_ run: Model.Run) {
    let snapshot = writer.snapshot
    for page in 0..<Int(writer.inheritedLimit)
    where !snapshot.roots.indices.contains(where: { snapshot.roots[$0].page == page }) {
      if run.mutant == .noRestartProtection {
        writer.isFree[page] = true
      } else {
        writer.waiting[page] = .init(born: 0, freed: snapshot.transaction)
      }
    }
    (writer.snapshot.limit, writer.inheritedLimit) = (writer.inheritedLimit, 0)
  }
}
