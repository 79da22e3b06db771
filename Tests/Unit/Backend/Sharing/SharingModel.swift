// A model of the protocol between writer processes and their reader processes. It shares no code with the engine.
//
// A step is at most one access to shared memory. Every process has a store buffer, and may be killed between any two
// steps. The database has two trees of one page each, so consecutive snapshots share a page.
//
// Not modelled: load reordering. Loads execute in program order, so the model cannot show that an acquire load or an
// acquire fence is missing, or that clearing a slot must be a release store. A store also reaches all other processes
// at once. Attaching, shrinking, `firstWide` and power loss are left to other tests.

enum SharingModel {
  static let trees = 2
  static let pages = 8
  static let blocks = 2
  static let slots = 2
  static let transactionsPerOpen: UInt8 = 8

  enum Ordering: CaseIterable {
    /// Stores reach memory in program order, as on x86.
    case fifo
    /// Only stores to one location, release stores and fences keep their order, as on weaker CPUs.
    case perLocation
  }

  /// A deliberate fault in the protocol.
  enum Mutant {
    case noReaderFence, noWriterFence, noReload, noRestartProtection, unlockedClearing
    case relaxedPublication, usedNotRaised, bitClearedAfterUnlock, noSweep
    case restartFillsFirstDescriptor, restartExportsCheckpointLimit
    case listIgnored, listValidEarly, staleListTrusted, unsyncedExportIgnored, alwaysResumed
  }

  enum Violation: Error {
    /// A pinned reader has a descriptor word of another transaction.
    case tornDescriptor
    /// A page of a pinned snapshot was reused, or is not written yet.
    case wrongPage
    /// A page is still held for a reader after all readers have ended and a sweep has run.
    case leakedPage
  }

  /// What a scenario must reach to be worth exploring.
  enum Event {
    case retry, cachedDescriptor, secondSlot, twoPins, reuse, heldForReader
    case restartUnderPin, twoRestartsUnderPin, sweptPin, freedBySweep, inheritedPin
    case resume, adoptedHeldPage, adoptedFreePageUnderPin
  }

  enum Job: Equatable {
    case commit(tree: Int)
    case checkpoint, sweep
    /// Ends a turn. It follows a checkpoint, and is the last job of its incarnation.
    case handOver
  }

  struct ReaderPlan {
    var block = 0
    /// The slot of each transaction. The transactions run one after another.
    var slots = [0]
    var mayBeKilled = false
    /// Whether the reader has claimed its block before the scenario starts. That saves states.
    var hasClaimed = false
  }

  struct Scenario {
    var name: String
    /// The jobs of each writer process. Each but the last is killed at any step, and the next one takes over.
    var lives: [[Job]]
    /// At most two. Readers of one block claim it in this order.
    var readers: [ReaderPlan]
    var reaches: Set<Event>
    /// Whether the last incarnation is another turn of the first one's process.
    var firstWriterReturns = false
    var takesTurns: Bool { lives.contains { $0.contains(.handOver) } }
  }

  struct Run {
    var scenario: Scenario
    var ordering: Ordering
    var mutant: Mutant?
  }

  enum Move {
    case writerStep, killWriter
    case readerStep(UInt8)
    case killReader(UInt8)
    case drain(process: UInt8, index: UInt8)
  }

  /// Every stored property, at any depth, is made of single bytes: the explorer hashes a state's memory.
  struct State {
    var memory = Memory()
    var writer = Writer()
    var readers = InlineArray<2, Reader>(repeating: Reader())
    var isLocked = InlineArray<2, Bool>(repeating: false)
    /// The checkpoint in the file. It survives the writer.
    var durable = Snapshot()
    var turns = Turns(taken: 1)
  }
}

extension SharingModel.State {
  typealias Model = SharingModel

  /// A database with one checkpoint, which its first writer has exported.
  static func initial(_ scenario: Model.Scenario) -> Self {
    var state = Self()
    state.durable.transaction = 1
    state.durable.limit = UInt8(Model.trees)
    for tree in 0..<Model.trees {
      state.durable.roots[tree] = Model.Root(page: tree, born: 1)
      state.memory[.page(tree)] = Model.Word(transaction: 1)
    }
    for word in 0..<Model.Snapshot.words { state.memory[.descriptor(0, word: word)] = state.durable.word(word) }
    state.memory[.current] = Model.Word(0, transaction: 1)
    state.writer.snapshot = state.durable
    for (id, plan) in scenario.readers.enumerated() where plan.hasClaimed {
      state.isLocked[plan.block] = true
      state.memory[.used(plan.block)] = Model.Word(1)
      state.memory[.bit(plan.block)] = Model.Word(1)
      state.readers[id].phase = .loadCurrent
    }
    return state
  }

  /// Replaces `moves` with the moves to try. A process dies only with an empty buffer: the kernel lets its stores
  /// finish before it releases the locks.
  func list(_ moves: inout [Model.Move], _ run: Model.Run) {
    moves.removeAll(keepingCapacity: true)
    if memory.hasRoom(Model.Writer.process) { moves.append(.writerStep) }
    if Int(writer.life) + 1 < run.scenario.lives.count, memory.isDrained(Model.Writer.process) {
      moves.append(.killWriter)
    }
    for id in run.scenario.readers.indices {
      if memory.hasRoom(id) { moves.append(.readerStep(UInt8(id))) }
      if run.scenario.readers[id].mayBeKilled, readers[id].ownsBlock, memory.isDrained(id) {
        moves.append(.killReader(UInt8(id)))
      }
    }
    for process in memory.buffers.indices {
      for index in 0..<Int(memory.buffers[process].count)
      where memory.buffers[process].mayDrain(index, run.ordering) {
        moves.append(.drain(process: UInt8(process), index: UInt8(index)))
      }
    }
  }

  /// A process that must wait leaves the state unchanged.
  mutating func apply(_ move: Model.Move, _ run: Model.Run, _ events: inout Set<Model.Event>) throws(Model.Violation) {
    switch move {
    case .writerStep: try stepWriter(run, &events)
    case .killWriter: killWriter(run)
    case .readerStep(let id): stepReader(Int(id), run, &events)
    case .killReader(let id): endReader(Int(id), run)
    case .drain(let process, let index): memory.drain(Int(process), index: Int(index))
    }
    for id in readers.indices where readers[id].phase == .read { try checkSnapshot(of: readers[id]) }
  }

  /// A pinned reader may read a page at any moment, so its pages are checked in every state.
  private func checkSnapshot(of reader: Model.Reader) throws(Model.Violation) {
    for word in reader.copy.indices where reader.copy[word].transaction != reader.pinned.transaction {
      throw .tornDescriptor
    }
    for tree in 0..<Model.trees {
      let root = Model.Root(reader.copy[tree])
      if memory[.page(root.page)].transaction != root.born { throw .wrongPage }
    }
  }

  /// One line of a trace, for a move from this state.
  func describe(_ move: Model.Move) -> String {
    switch move {
    case .writerStep: return "writer at transaction \(writer.snapshot.transaction): \(writer.phase)"
    case .killWriter: return "writer: killed"
    case .readerStep(let id): return "reader \(id): \(readers[Int(id)].phase)"
    case .killReader(let id): return "reader \(id): killed"
    case .drain(let process, let index):
      let store = memory.buffers[Int(process)].stores[Int(index)]
      let name = Int(process) == Model.Writer.process ? "writer" : "reader \(process)"
      return "  memory, from \(name): \(store.location) = \(store.word.value), transaction \(store.word.transaction)"
    }
  }
}
