// A database file of changed pages with right checksums, and everything that its users do. It must open or be refused with a
// typed error; so must every read and every edit. One that the checker finds sound must take all edits and stay sound.

import Glibc

@testable import NeedletailBackend
@testable import NeedletailSimulator
@testable import NeedletailSnapshot

func fuzzDatabase(_ bytes: UnsafeRawBufferPointer) {
  var input = Input(bytes)
  let moment = Moments.all[Int(input.byte()) % Moments.all.count]
  let store = moment.processCrash()
  var damage = Damage(store)
  let changes = input.byte()
  for _ in 0..<changes & 31 { damage.add(&input) }
  if changes & 0xC0 != 0 { damage.seal() }
  var options = Moments.options
  options.verifiesReads = changes & 32 == 0
  guard let database = try? Database(store: store, path: "fuzz", options: options) else {
    return precondition(changes & 31 != 0, "an unchanged database is rejected")
  }
  defer { database.close() }
  var user = DatabaseUser(database: database)
  user.look()
  for _ in 0..<64 where !input.isEmpty { user.work(&input) }
  user.look()
}

/// Errors of the engine are answers. Any other, a trap or a look outside a page is a finding.
struct DatabaseUser {
  let database: Database
  private let wasSound: Bool

  init(database: Database) {
    self.database = database
    wasSound = (try? database.check())?.isClean ?? false
  }

  private func answer(_ body: () throws -> Void) {
    do { try body() } catch let error as DatabaseError {
      if wasSound, case .corrupt = error { fatalError("a sound database is refused: \(error)") }
    } catch let error as SnapshotError {
      if wasSound, case .database(.corrupt) = error { fatalError("a sound database is refused: \(error)") }
    } catch {
      fatalError("\(error)")
    }
  }

  func look() {
    answer {
      let report = try database.check()
      if wasSound, !report.isClean { fatalError("a sound database is no longer: \(report.problems)") }
    }
    answer { _ = try database.treeStatistics() }
    guard let reader = try? database.makeReader(checks: .page) else { return }
    defer { reader.free() }
    let view = reader.pin()
    defer { reader.unpin() }
    for tree in 0..<view.treeCount {
      let view = view.tree(TreeID(UInt8(tree)))
      for forward in [true, false] { answer { try scan(view, forward) } }
      // The second pass meets verified pages, and a finger that the first has left.
      for _ in 0..<2 { lookUp(view) }
    }
  }

  private func scan(_ view: TreeView, _ forward: Bool) throws {
    var cursor = view.cursor()
    var more = forward ? try cursor.first() : try cursor.last()
    // A damaged branch may lead to the same leaves again and again.
    for _ in 0..<4000 where more {
      read(try cursor.entry.value)
      read(try cursor.key)
      read(try cursor.value)
      more = forward ? try cursor.next() : try cursor.previous()
    }
  }

  private func lookUp(_ view: TreeView) {
    for i in stride(from: 0, to: 400, by: 23) {
      Moments.key(i).withUnsafeBytes { key in
        answer {
          var value: UnsafeRawBufferPointer?
          if i % 2 == 0 {
            value = try view.get(key)
          } else {
            try [key].withUnsafeBufferPointer { try view.get($0, into: &value) }
          }
          if let value { read(value) }
          if wasSound, try view.getChecked(key)?.baseAddress != value?.baseAddress {
            fatalError("the fast path disagrees with the checked one")
          }
          _ = try view.contains(key)
          _ = try view.rank(key)
          var cursor = view.cursor()
          if try cursor.seek(key) { read(try cursor.entry.key) }
        }
      }
    }
  }

  /// Copies the bytes, so that the sanitizer checks their range.
  private func read(_ bytes: UnsafeRawBufferPointer) {
    Self.sink = [UInt8](unsafeUninitializedCapacity: bytes.count) { copy, count in
      UnsafeMutableRawBufferPointer(copy).copyMemory(from: bytes)
      count = bytes.count
    }
  }
  nonisolated(unsafe) private static var sink: [UInt8] = []

  mutating func work(_ input: inout Input) {
    switch input.byte() % 8 {
    case 0: answer { try database.checkpoint() }
    case 1: answer { _ = try database.shrink() }
    case 2: scrub()
    case 3: copy()
    case 4: dump(Int(input.number(2)) % 1024)
    default:
      let count = input.byte()
      answer {
        try database.write { batch in
          for _ in 0..<count & 15 { answer { try edit(batch, &input) } }
          if count & 0x80 != 0 { throw DatabaseError.closed }
        }
      }
    }
  }

  private func edit(_ batch: WriteBatch, _ input: inout Input) throws {
    let kind = input.byte()
    let tree = try batch.openTree(kind & 0x80 == 0 ? "a" : "b")
    let i = Int(input.number(2)) % 1000
    try Moments.key(i).withUnsafeBytes { key in
      switch kind & 7 {
      case 0, 1: _ = try batch.delete(tree, key)
      case 2:
        let end = Moments.key(i + Int(input.byte()))
        _ = try end.withUnsafeBytes { try batch.delete(tree, from: kind & 8 == 0 ? key : nil, to: $0) }
      case 3: _ = try batch.get(tree, key)
      case 4: try [UInt8(0xFF)].withUnsafeBytes { try batch.append(tree, $0, key) }
      case 5: try batch.put(tree, UnsafeRawBufferPointer(rebasing: key[..<Int(input.byte() % 3 + 1)]), key)
      default:
        let value = [UInt8](repeating: kind, count: Int(input.byte()) * (kind & 8 == 0 ? 1 : 8))
        try value.withUnsafeBytes { try batch.put(tree, key, $0) }
      }
    }
  }

  private func scrub() {
    answer {
      let scrubber = try Scrubber(database)
      for _ in 0..<64 where !scrubber.next().endsPass {}
    }
  }

  /// A backup, and what a compacted copy reads.
  private func copy() {
    answer {
      let stream = try SnapshotStream(database)
      while let piece = try stream.next() { read(piece) }
    }
  }

  private func dump(_ page: Int) {
    guard (page + 1) * Moments.pageSize <= Int(database.store.size) else { return }
    let bytes = UnsafeRawBufferPointer(start: database.store.base + page * Moments.pageSize, count: Moments.pageSize)
    _ = PageDump.text(bytes, number: UInt64(page), showsAll: true)
    let meta = UnsafeRawBufferPointer(start: database.store.base, count: metaSize)
    _ = MetaDump.text(meta, name: "meta page", fileBytes: database.store.size)
  }
}
