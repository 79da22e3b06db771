// Every read call of an embedding program, on leaves with forged checksums. A read may fail or give a wrong answer. It must
// end, and read and return nothing outside its page or run.

@testable import NeedletailBackend

func fuzzReads(_ bytes: UnsafeRawBufferPointer) {
  var input = Input(bytes)
  let changes = Int(input.byte() % 32)
  let file = SpacedFile.intact.forged(changes: changes, &input)
  guard let database = try? Database(store: file.store, path: "fuzz", options: Moments.options),
    let reader = try? database.makeReader(checks: .page)
  else { preconditionFailure("the meta pages are intact") }
  defer { database.close() }
  defer { reader.free() }
  let reads = Reads(file: file, isIntact: changes == 0)
  file.watchingGaps {
    let snapshot = reader.pin()
    reads.attempt { _ = try snapshot.allTreeNames() }
    for _ in 0..<4 {
      let (name, keys, call) = (input.pick(SpacedFile.names), keys(&input), input.byte())
      reads.attempt {
        guard call & 0x80 == 0 else { return try database.read { reads.run(call, keys, try $0.tree(name)) } }
        guard let slice = try snapshot.slice(named: name) else { return }
        reads.run(call, keys, slice)
      }
    }
  }
}

/// In order, reversed or scattered. Some are repeated, and some are missing.
private func keys(_ input: inout Input) -> [[UInt8]] {
  let (all, first, changed) = (SpacedFile.keys, Int(input.byte()), Int(input.byte()) + 1)
  let (step, repeats) = (input.pick([1, all.count - 1, 2, 3, 77]), input.pick([1, 1, 2]))
  let (cut, added) = (Int(input.byte() % 48), input.take(Int(input.byte() % 4)))
  return all.indices.map { i in
    let key = all[(first + i / repeats * step) % all.count]
    return i % changed == 0 ? key.dropLast(cut) + added : key
  }
}

private struct Reads {
  let file: SpacedFile
  let isIntact: Bool
  nonisolated(unsafe) private static var sink: [UInt8] = []

  func attempt(_ body: () throws -> Void) {
    do { try body() } catch { precondition(!isIntact && error is DatabaseError, "\(error)") }
  }

  private func check(value: UnsafeRawBufferPointer?) {
    if let value { precondition(file.holds(value), "a value lies outside its page or run") }
  }

  private func check(value: RawSpan?) { value?.withUnsafeBytes { check(value: $0) } }

  /// A key is a copy. The sanitizer checks its buffer, and this checks where it came from.
  private func check(key: UnsafeRawBufferPointer, at position: LeafPosition) {
    let (leaf, record) = (LeafPage(position.page), Int(position.slots[position.index]))
    precondition(0..<leaf.count ~= position.index, "a cursor is beyond its leaf")
    precondition(
      max(leaf.lower, leaf.valueOffset(record)) <= Moments.pageSize, "a key lies outside its page")
    Self.sink = Array(key)
  }

  // MARK: The calls behind the C API

  func run(_ call: UInt8, _ keys: [[UInt8]], _ slice: TreeSlice) {
    var cursor = slice.cursor()
    switch call % 8 {
    case 0, 1, 2: for key in keys { attempt { try key.withUnsafeBytes { try get($0, slice) } } }
    case 3: attempt { try getMany(keys, slice) }
    case 4, 5:
      // The second pass meets verified pages.
      for key in keys + keys {
        attempt {
          guard try key.withUnsafeBytes({ try seek($0, &cursor, slice) }) else { return }
          if call % 8 == 5 { try skipGroup(&cursor, length: key.count / 2 + Int(call >> 4 & 3), call) }
          if cursor.isValid { try scan(&cursor, call, steps: 2) }
        }
      }
    case 6: attempt { if try call & 8 == 0 ? cursor.first() : cursor.last() { try scan(&cursor, call, steps: .max) } }
    default:
      attempt { _ = try slice.count() }
      attempt { _ = try slice.statistics() }
    }
  }

  private func get(_ key: UnsafeRawBufferPointer, _ slice: TreeSlice) throws {
    guard let start = key.baseAddress else { return }
    let attempt = withUnsafePointer(to: slice) { TreeSlice.attempt(start, count: key.count, in: $0) }
    let value = try slice.get(key, after: attempt)
    check(value: value)
    guard slice.packedID == 0 else { return }
    let checked = try slice.view.getChecked(key)
    check(value: checked)
    precondition(!isIntact || checked?.baseAddress == value?.baseAddress, "a fast get disagrees with the checked one")
  }

  private func seek(_ key: UnsafeRawBufferPointer, _ cursor: inout EntryCursor, _ slice: TreeSlice) throws -> Bool {
    let isFound = try cursor.seek(key)
    guard isIntact, slice.packedID == 0, 1...slice.view.source.keyMax ~= key.count else { return isFound }
    var checked = slice.view.cursor()
    let isSame = try checked.seekChecked(key) == isFound
    let (ours, theirs) = (cursor.cursor.position, checked.position)
    precondition(
      isSame && (!isFound || ours.page == theirs.page && ours.index == theirs.index),
      "a fast seek disagrees with the checked one")
    return isFound
  }

  private func skipGroup(_ cursor: inout EntryCursor, length: Int, _ call: UInt8) throws {
    let length = min(length, try cursor.key.count)
    attempt { _ = try cursor.countGroup(length: length) }
    _ = try cursor.skipGroup(length: length, call & 8 == 0 ? 1 : -1)
  }

  private func getMany(_ keys: [[UInt8]], _ slice: TreeSlice) throws {
    try list(keys).withKeys { (_, keys) throws(DatabaseError) in
      var values = [UnsafeRawBufferPointer?](repeating: nil, count: keys.count)
      // As a cold reader does.
      slice.view.request(keys, valuePages: 64)
      attempt { try slice.get(keys, into: &values) }
      for value in values { check(value: value) }
    }
  }

  private func list(_ keys: [[UInt8]]) -> KeyList {
    var list = KeyList()
    for key in keys { list.append(key) }
    return list
  }

  private func scan(_ cursor: inout EntryCursor, _ call: UInt8, steps: Int) throws {
    let direction = call & 8 == 0 ? 1 : -1
    for _ in 0..<steps {
      attempt { check(value: try cursor.entry.value) }
      attempt { check(value: try cursor.value) }
      attempt { check(key: try cursor.key, at: cursor.cursor.position) }
      if let entry = cursor.fastStep(direction) {
        check(key: .init(start: entry.key, count: entry.keyLength), at: cursor.cursor.position)
        check(value: UnsafeRawBufferPointer(start: entry.value, count: entry.valueLength))
      } else if try !(direction > 0 ? cursor.next() : cursor.previous()) {
        return
      }
    }
  }

  // MARK: The Swift API

  func run(_ call: UInt8, _ keys: [[UInt8]], _ tree: Tree) {
    guard call % 7 != 0 else { return attempt { try tree.get(list(keys)) { check(value: $1) } } }
    for key in keys {
      attempt {
        switch call % 7 {
        case 1: check(value: try tree.get(key))
        case 2: _ = try tree.contains(key)
        case 3: _ = try tree.rank(of: key)
        case 4: try finish(tree.entries(withPrefix: Array(key.dropLast(2)), reversed: call & 8 != 0))
        case 5: try finish(tree.entries(from: key, to: keys[0], reversed: call & 8 != 0))
        default:
          var cursor = tree.cursor()
          guard try cursor.seek(key), try call & 8 == 0 ? cursor.next() : cursor.previous() else { return }
          if let entry = try cursor.entry() { check(value: entry.value) }
        }
      }
    }
  }

  private func finish(_ entries: consuming Entries) throws {
    while let entry = try entries.next() {
      Self.sink = entry.key.withUnsafeBytes { Array($0) }
      check(value: entry.value)
    }
  }
}
