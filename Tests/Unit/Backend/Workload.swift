// A seeded workload on a simulated disk, with a naive model. It has batches (some abandoned), several trees, overflow
// values, user words, batches during checkpoints, and pinned readers. The crash, fault and reclaim tests drive it.

import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

/// The contents of a snapshot. `number` counts batches and is also stored in user word 0.
struct ModelState: Equatable {
  var number: UInt64 = 0
  var trees: [String: [[UInt8]: [UInt8]]] = [:]
}

struct Difference: Error, CustomStringConvertible {
  var description: String
  init(_ description: String) { self.description = description }
}

/// `spills`: all but the smallest batches go to the file in parts.
func options(pageSize: Int, spills: Bool = false) -> DatabaseOptions {
  var options = DatabaseOptions()
  // Small enough that a few batches make a paced checkpoint.
  options.regionBytes = pageSize
  if spills { options.batchBytes = 2 * pageSize }
  options.pageSize = pageSize
  options.readersMax = 16
  // Tests run their own checkpoints.
  options.syncInterval = nil
  options.warn = { _ in }
  return options
}

extension SnapshotView {
  /// Compares everything in it with the model.
  func compare(_ state: ModelState, _ ids: (String) -> TreeID?) throws {
    guard word(0) == state.number, word(7) == state.number &* 3 else {
      throw Difference("words \(word(0)), \(word(7)) in state \(state.number)")
    }
    for (name, entries) in state.trees {
      guard let id = ids(name) else { throw Difference("tree \(name) is missing in state \(state.number)") }
      try tree(id).compare(entries, "state \(state.number) tree \(name)")
    }
  }
}

extension TreeView {
  func compare(_ entries: [[UInt8]: [UInt8]], _ label: @autoclosure () -> String = "") throws {
    guard count == UInt64(entries.count) else { throw Difference("\(label()): count \(count), not \(entries.count)") }
    let sorted = entries.keys.sorted(by: lexicographic)
    var cursor = cursor()
    var seen = 0
    var more = try cursor.first()
    while more {
      let key = try [UInt8](cursor.key)
      guard seen < sorted.count, key == sorted[seen] else { throw Difference("\(label()): entry \(seen) is \(key)") }
      guard try [UInt8](cursor.value) == entries[key] else { throw Difference("\(label()): value of \(key)") }
      seen += 1
      more = try cursor.next()
    }
    guard seen == sorted.count else { throw Difference("\(label()): \(seen) entries of \(sorted.count)") }
  }
}

extension Database {
  /// Throws unless the tree checker finds no problem and each page of the file is accounted for.
  func expectSound() throws {
    let report = try check()
    guard report.isClean else { throw Difference("check: \(report.problems.prefix(5))") }
    let figures = statistics
    let pages = figures.fileBytes >> geometry.shift
    let layout = withRole { _ in space.layout }
    let reserved = stride(from: 0, to: pages, by: 64).reduce(0) { sum, first in
      sum + min(pages - first, UInt64(layout.reservedMask(word: Int(first / 64)).nonzeroBitCount))
    }
    let known = (figures.liveBytes + figures.pendingBytes + figures.reusableBytes) >> geometry.shift
    guard known + reserved == pages else {
      throw Difference(
        "\(pages) pages: \(figures) and \(reserved) reserved leave \(Int(pages) - Int(known + reserved))")
    }
  }

  func compare(_ state: ModelState) throws {
    try withSnapshot { view in
      try view.compare(state) { self.tree(named: $0) }
      let names = (0..<UInt8(treesMax)).filter { view.snapshot.pointee.treeCount > Int($0) }
      guard names.count == state.trees.count else { throw Difference("\(names.count) trees, not \(state.trees.count)") }
    }
  }
}

final class Workload {
  var random: SeededGenerator
  let store: SimulatedPageStore
  let database: Database
  private(set) var state: ModelState
  /// The newest state that is known to be durable, and the state of the checkpoint in flight.
  private(set) var durable: ModelState
  private(set) var begun: ModelState?
  private var pinned: [(reader: ReaderHandle, view: SnapshotView, state: ModelState)] = []
  private let shapes: [KeyShape]
  private let keys: Int
  private let deletes: Int
  private let largeValues: Bool
  private let names: [String]

  init(seed: UInt64, store: SimulatedPageStore, database: Database, state: ModelState, largeValues: Bool = false) {
    random = SeededGenerator(seed)
    self.store = store
    self.database = database
    self.state = state
    self.largeValues = largeValues
    durable = state
    shapes = (0..<3).map { [random] i in
      var random = random
      for _ in 0..<i { _ = random.next() }
      return KeyShape.allCases[random.below(KeyShape.allCases.count)]
    }
    keys = 10 + random.below(90)
    deletes = [10, 40, 60][random.below(3)]
    names = Array(["a", "key", "history"].prefix(1 + random.below(3)))
    if seed / 2 % 2 == 1 {
      // The mark only guides placement, so any edit of the tree must stay correct.
      database.useRegions(of: 4)
      database.markAppendOnly(TreeID(0))
    }
  }

  /// Whether most batches are commits without a sync, which must survive a kill.
  var commitsUnsynced = false
  /// Then: the states since `durable`, the one that is being committed, and the number of the last unsynced one.
  private var recent: [ModelState] = []
  private var committing: ModelState?
  private(set) var unsynced: UInt64 = 0

  /// What a power cut may leave.
  var legal: [ModelState] {
    [durable] + recent.filter { $0.number > durable.number } + [begun, committing].compactMap { $0 }
  }

  func step() throws {
    switch random.below(12) {
    case 0..<7: try batch()
    case 7, 8: try checkpoint()
    case 9: if pinned.count < 4 { try pin() }
    default: if !pinned.isEmpty { unpin(random.below(pinned.count)) }
    }
  }

  private struct Abandoned: Error {}

  /// True inside `batch`, where the writer's lock is held. A disk observer must not begin another batch then.
  private(set) var isWriting = false
  /// How often a batch has written a part of itself.
  private(set) var spills = 0
  /// Whether the last batch that began was abandoned after it had written a part of itself.
  private(set) var hasAbandonedSpill = false

  /// Whether checkpoints also run between the edits of a batch.
  var overlaps = false

  func batch() throws {
    isWriting = true
    defer { isWriting = false }
    var next = state
    next.number += 1
    let (abandons, spillsBefore) = (random.below(8) == 0, spills)
    let durability: Durability? = commitsUnsynced && random.below(4) > 0 ? .published : nil
    defer { committing = nil }
    do {
      try database.write(durability) { batch in
        hasAbandonedSpill = false
        for _ in 0..<1 + random.below(14) {
          try edit(batch, &next)
          if try batch.spillIfNeeded() { spills += 1 }
          if overlaps, begun == nil, random.below(6) == 0 { try checkpoint() }
        }
        batch.setWord(0, next.number)
        batch.setWord(7, next.number &* 3)
        if abandons { throw Abandoned() }
        if commitsUnsynced { committing = next }
      }
      state = next
      if commitsUnsynced { recent.append(next) }
      if durability != nil { unsynced = next.number }
    } catch is Abandoned { hasAbandonedSpill = spills > spillsBefore }
  }

  private func edit(_ batch: WriteBatch, _ next: inout ModelState) throws {
    let name = names[random.below(names.count)]
    let tree = try batch.openTree(name)
    // Opening a tree creates it, even if nothing is put into it.
    if next.trees[name] == nil { next.trees[name] = [:] }
    let key = shapes[random.below(shapes.count)].key(random.below(keys), keyMax: database.geometry.keyMax)
    if random.below(25) == 0 {
      let other = shapes[random.below(shapes.count)].key(random.below(keys), keyMax: database.geometry.keyMax)
      let (from, to) = lexicographic(key, other) ? (key, other) : (other, key)
      let gone = next.trees[name, default: [:]].keys.filter { !lexicographic($0, from) && lexicographic($0, to) }
      for key in gone { next.trees[name]?[key] = nil }
      let count = try batch.deleteRange(tree, from: from, to: to)
      guard count == UInt64(gone.count) else { throw Difference("range deletion of \(count), not \(gone.count)") }
    } else if random.below(100) < deletes {
      let existed = next.trees[name, default: [:]].removeValue(forKey: key) != nil
      guard try batch.delete(tree, key) == existed else { throw Difference("delete of \(key)") }
    } else {
      let value = value()
      try batch.put(tree, key, value)
      next.trees[name, default: [:]][key] = value
    }
  }

  private func value() -> [UInt8] {
    let length: Int
    switch random.below(largeValues ? 8 : 12) {
    case 0: length = 0
    case 1: length = random.below(4 * database.geometry.pageSize)
    // Some values exceed the capacity of a group of 512-byte pages.
    case 2 where largeValues: length = random.below(12) == 0 ? 2_100_000 : random.below(500_000)
    // Around the longest entry of a leaf.
    case 3: length = database.geometry.entryMax - random.below(64)
    default: length = random.below(50)
    }
    let byte = UInt8(truncatingIfNeeded: random.next())
    return (0..<length).map { byte &+ UInt8(truncatingIfNeeded: $0) }
  }

  func checkpoint() throws {
    begun = state
    // As `checkpoint()` does, with time for a batch in between.
    let work = try database.begin()
    do {
      if !isWriting, random.below(3) == 0 { try batch() }
    } catch DatabaseError.noSpace {}
    do {
      if let work { try database.finish(work) }
    } catch DatabaseError.noSpace(let bytes) {
      begun = nil
      throw DatabaseError.noSpace(bytes: bytes)
    }
    if let begun { durable = begun }
    begun = nil
  }

  /// Truncates the file's tail, which also makes the published state durable.
  func shrink() throws -> ShrinkReport {
    begun = state
    isWriting = true
    defer { isWriting = false }
    let report = try database.shrink()
    durable = state
    begun = nil
    return report
  }

  /// Adds a tree that the workload did not create. It must be empty at the next batch.
  func adopt(_ name: String) { state.trees[name] = [:] }

  func pin() throws {
    let reader = try database.makeReader()
    pinned.append((reader, reader.pin(), state))
  }

  private func unpin(_ i: Int) {
    let held = pinned.remove(at: i)
    held.reader.unpin()
    held.reader.free()
  }

  /// The published state, and every state a reader holds.
  func compareAll() throws {
    try database.compare(state)
    for held in pinned { try held.view.compare(held.state) { database.tree(named: $0) } }
  }

  func finish() {
    while !pinned.isEmpty { unpin(0) }
    database.close()
  }
}
