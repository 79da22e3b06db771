// The dictionaries of compressed trees, in the file and in memory. docs/internals/format-compression.md has the layout.

import NeedletailSystem

/// What the tree of dictionaries holds about one compressed tree.
struct DictionaryRecord {
  /// The size of all values at which the tree trains again.
  var dueBytes: UInt64 = 256 << 10
  private(set) var count = 0
  /// Random, because a cleared tree or an aborted update uses a dictionary's number again. The numbers count from 1.
  private(set) var ids = InlineArray<16, UInt64>(repeating: 0)

  init() {}

  init?(stored: UnsafeRawBufferPointer) {
    guard stored.count % 8 == 0, 0...EncodedValue.dictionariesMax ~= stored.count / 8 - 1 else { return nil }
    func word(_ i: Int) -> UInt64 { UInt64(littleEndian: stored.loadUnaligned(fromByteOffset: 8 * i, as: UInt64.self)) }
    (dueBytes, count) = (word(0), stored.count / 8 - 1)
    for number in 1..<count + 1 { ids[number] = word(number) }
  }

  var stored: [UInt8] {
    (0...count).flatMap { withUnsafeBytes(of: ($0 == 0 ? dueBytes : ids[$0]).littleEndian) { [UInt8]($0) } }
  }

  mutating func addDictionary() {
    count += 1
    ids[count] = .random(in: 1 ... .max)
  }

  /// The key of a tree's dictionary, or with the number 0 that of its record.
  static func key(_ number: Int, of name: some Collection<UInt8>) -> [UInt8] { [UInt8(number)] + name }
}

/// The dictionaries that an open database has loaded. They are copies, because a reader keeps them for longer than a
/// snapshot. Any thread may use it, but only does so for its first value of each dictionary.
package final class DictionaryCache: Sendable {
  private let state = Guarded((tables: [UInt64: SymbolTable](), sweepAt: 32))

  init() {}

  /// `load` runs without the lock, because it may wait for the disk.
  func table(id: UInt64, load: () throws(DatabaseError) -> SymbolTable) throws(DatabaseError) -> SymbolTable {
    if let known = state.withLock({ $0.tables[id] }) { return known }
    let loaded = try load()
    return state.withLock { state in
      if let known = state.tables[id] { return known }
      if state.tables.count >= state.sweepAt {
        for id in Array(state.tables.keys) where isKnownUniquelyReferenced(&state.tables[id]) { state.tables[id] = nil }
        state.sweepAt = max(32, 2 * state.tables.count)
      }
      state.tables[id] = loaded
      return loaded
    }
  }
}
