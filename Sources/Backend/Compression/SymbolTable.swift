// A compressed tree's dictionary: up to 65,536 symbols of up to 32 bytes. A compressed value is a sequence of 16-bit codes,
// each of which names a symbol. The method follows OnPair (Gargiulo and Venturini, 2025).
// docs/internals/format-compression.md has the layout.

import Glibc

/// Immutable. Unchecked Sendable: nothing writes its memory after `init`.
final class SymbolTable: @unchecked Sendable {
  static var lengthMax: Int { 32 }
  static var countMax: Int { 1 << 16 }
  /// The first codes stand for the single bytes, and are not stored.
  static var singles: Int { 256 }

  let view: View

  /// Nil if the bytes are not a dictionary.
  init?(stored: UnsafeRawBufferPointer) throws(DatabaseError) {
    guard stored.count >= 2 else { return nil }
    let count = Int(UInt16(littleEndian: stored.loadUnaligned(as: UInt16.self)))
    guard count <= Self.countMax - Self.singles, count <= stored.count - 2 else { return nil }
    let (lengths, text) = (stored[2..<2 + count], UnsafeRawBufferPointer(rebasing: stored[(2 + count)...]))
    guard lengths.allSatisfy({ 2...Self.lengthMax ~= Int($0) }), lengths.reduce(0, { $0 + Int($1) }) == text.count
    else {
      return nil
    }
    let start = 4 * (Self.singles + count)
    let size = start + Self.singles + text.count + Self.lengthMax
    let memory = UnsafeMutableRawBufferPointer(start: try Allocation.heap(size), count: size)
    var offset = start
    for code in 0..<Self.singles + count {
      let length = code < Self.singles ? 1 : Int(stored[2 + code - Self.singles])
      memory.storeBytes(of: UInt32(offset << 8 | length), toByteOffset: 4 * code, as: UInt32.self)
      offset += length
    }
    for byte in 0..<Self.singles { memory[start + byte] = UInt8(byte) }
    UnsafeMutableRawBufferPointer(rebasing: memory[(start + Self.singles)...]).copyMemory(from: text)
    memory[offset...].initializeMemory(as: UInt8.self, repeating: 0)
    view = View(memory: memory.baseAddress.unsafelyUnwrapped, count: Self.singles + count)
  }

  deinit { view.memory.deallocate() }

  /// Trivial, so that a read counts no references. Valid as long as its table.
  struct View {
    /// What `decode` may write beyond the value's end.
    static var slack: Int { 4 * SymbolTable.lengthMax }

    /// For each code, its symbol's offset × 256 + its length. Then the symbols, and padding for reads of `lengthMax` bytes.
    fileprivate let memory: UnsafeRawPointer
    let count: Int

    @inline(__always) subscript(code: Int) -> (start: UnsafeRawPointer, count: Int) {
      let entry = Int(memory.load(fromByteOffset: 4 &* code, as: UInt32.self))
      return (memory + entry >> 8, entry & 0xFF)
    }

    /// Returns false unless the codes are valid and stand for exactly `length` bytes.
    @inline(__always) func decode(
      _ codes: UnsafeRawPointer, count: Int, to output: UnsafeMutableRawPointer, length: Int
    ) -> Bool {
      // Unaligned stores limit the speed. If few symbols are long, a branch for them is cheaper than a second store.
      length < 6 &* count
        ? decode(codes, count, output, length, expectsShort: true)
        : decode(codes, count, output, length, expectsShort: false)
    }

    @inline(__always) private func decode(
      _ codes: UnsafeRawPointer, _ codeCount: Int, _ output: UnsafeMutableRawPointer, _ length: Int, expectsShort: Bool
    ) -> Bool {
      var (next, written) = (0, 0)
      @inline(__always) func copySymbol() -> Bool {
        let code = Int(UInt16(littleEndian: codes.loadUnaligned(fromByteOffset: 2 &* next, as: UInt16.self)))
        guard _fastPath(code < count) else { return false }
        let (symbol, size) = self[code]
        // Fixed sizes need no loop. The next symbol overwrites the excess.
        memcpy(output + written, symbol, 16)
        if !expectsShort || _slowPath(size > 16) { memcpy(output + written + 16, symbol + 16, 16) }
        (next, written) = (next &+ 1, written &+ size)
        return true
      }
      while next &+ 4 <= codeCount {
        guard written <= length, copySymbol(), copySymbol(), copySymbol(), copySymbol() else { return false }
      }
      guard written <= length else { return false }
      while next < codeCount { guard copySymbol() else { return false } }
      return written == length
    }
  }
}
