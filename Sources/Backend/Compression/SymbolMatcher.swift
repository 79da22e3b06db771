// Finds the longest symbol with which some text begins, for the encoder and the trainer.
//
// Lengths form groups of four: 2 to 5, 6 to 9, and so on. A filter, indexed by a hash of the bytes that a group's symbols have
// in common, says which of its lengths exist, and whether longer ones do. So a search needs few probes of the hash table.
//
// That table holds 48 bits of each symbol's hash instead of its bytes, so a match is wrong about once in a billion. The encoder
// verifies its result.

struct SymbolMatcher: ~Copyable {
  /// How many bytes a search may read beyond the text's end.
  static var padding: Int { SymbolTable.lengthMax + 4 }
  private static var hasLonger: UInt8 { 16 }

  /// A hash's upper 48 bits and a code, or 0. It uses linear probing, and is at most a quarter full.
  private let slots: UnsafeMutablePointer<UInt64>
  private let filter: UnsafeMutablePointer<UInt8>
  /// Both have 2 to this power elements.
  private let bits: Int

  init(capacity: Int) throws(DatabaseError) {
    bits = Int.bitWidth - (capacity - 1).leadingZeroBitCount + 2
    let memory = try Allocation.heap(9 << bits)
    slots = memory.bindMemory(to: UInt64.self, capacity: 1 << bits)
    filter = (memory + 8 << bits).bindMemory(to: UInt8.self, capacity: 1 << bits)
    removeAll()
  }

  init(_ table: SymbolTable.View) throws(DatabaseError) {
    try self.init(capacity: table.count)
    for code in SymbolTable.singles..<table.count {
      add(table[code].start, length: table[code].count, code: code)
    }
  }

  deinit { slots.deallocate() }

  func removeAll() {
    slots.initialize(repeating: 0, count: 1 << bits)
    filter.initialize(repeating: 0, count: 1 << bits)
  }

  @inline(__always) private static func mix(_ hash: UInt64, _ word: some UnsignedInteger) -> UInt64 {
    (hash &+ UInt64(word)) &* 0x9E37_79B9_7F4A_7C15
  }

  @inline(__always) private static func first(_ text: UnsafeRawPointer) -> UInt64 {
    mix(1 << 40, text.loadUnaligned(as: UInt16.self))
  }

  @inline(__always) private static func next(_ hash: UInt64, _ text: UnsafeRawPointer, group: Int) -> UInt64 {
    mix(hash, text.loadUnaligned(fromByteOffset: 4 &* group &- 2, as: UInt32.self))
  }

  /// The hash of a symbol, from that of its group and up to 3 more bytes.
  @inline(__always) private static func finish(_ hash: UInt64, _ text: UnsafeRawPointer, group: Int, extra: Int)
    -> UInt64
  {
    let word = UInt32(littleEndian: text.loadUnaligned(fromByteOffset: 4 &* group &+ 2, as: UInt32.self))
    let end = UInt32(1) &<< (8 &* extra)
    return mix(hash, word & (end &- 1) | end)
  }

  @inline(__always) private func lengths(_ hash: UInt64) -> UnsafeMutablePointer<UInt8> {
    filter + Int(truncatingIfNeeded: hash &>> (64 &- bits))
  }

  /// The symbol's slot, or the free one that it would get.
  @inline(__always) private func slot(_ hash: UInt64) -> UnsafeMutablePointer<UInt64> {
    var index = Int(truncatingIfNeeded: hash &>> (64 &- bits))
    while (slots[index] ^ hash) >> 16 != 0, slots[index] != 0 { index = (index &+ 1) & (1 &<< bits &- 1) }
    return slots + index
  }

  /// Returns false if the symbol exists. It has at least two bytes, and padding.
  @discardableResult func add(_ symbol: UnsafeRawPointer, length: Int, code: Int) -> Bool {
    var (hash, group) = (Self.first(symbol), 0)
    while group < (length - 2) / 4 {
      lengths(hash).pointee |= Self.hasLonger
      group += 1
      hash = Self.next(hash, symbol, group: group)
    }
    lengths(hash).pointee |= 1 << ((length - 2) % 4)
    hash = Self.finish(hash, symbol, group: group, extra: (length - 2) % 4)
    let slot = slot(hash)
    guard slot.pointee == 0 else { return false }
    slot.pointee = hash & ~0xFFFF | UInt64(code)
    return true
  }

  /// The longest symbol within the first `count` bytes of the padded text.
  @inline(__always) func longest(_ text: UnsafeRawPointer, count: Int) -> (code: Int, length: Int) {
    withUnsafeTemporaryAllocation(of: UInt64.self, capacity: 8) { hashes in
      let hashes = hashes.baseAddress.unsafelyUnwrapped
      // Bit i stands for the length i + 2.
      var (hash, group, candidates) = (Self.first(text), 0, UInt64(0))
      while true {
        hashes[group] = hash
        let lengths = lengths(hash).pointee
        candidates |= UInt64(lengths & 15) &<< (4 &* group)
        group &+= 1
        guard lengths & Self.hasLonger != 0, group < 8 else { break }
        hash = Self.next(hash, text, group: group)
      }
      candidates &= 1 &<< (min(count, SymbolTable.lengthMax) &- 1) &- 1
      while candidates != 0 {
        let bit = 63 &- candidates.leadingZeroBitCount
        let found = slot(Self.finish(hashes[bit >> 2], text, group: bit >> 2, extra: bit & 3)).pointee
        if found != 0 { return (Int(truncatingIfNeeded: found & 0xFFFF), bit &+ 2) }
        candidates ^= 1 &<< bit
      }
      return (Int(text.load(as: UInt8.self)), 1)
    }
  }
}
