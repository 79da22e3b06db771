// How a file marks a compressed tree: its stored name is its name and a suffix. A lookup of a plain tree therefore misses
// it, and plain trees pay nothing.

/// Callers never see a stored name, and cannot use one.
package enum CompressedName {
  /// Alone, this is the name of the tree that holds all dictionaries.
  package static var suffix: String { "\0\u{1}z" }

  @inline(__always) package static func isReserved(_ name: UnsafeRawBufferPointer) -> Bool {
    let count = name.count
    return name.last == UInt8(ascii: "z") && count >= 3 && name[count &- 2] == 1 && name[count &- 3] == 0
  }

  @inline(__always) package static func isReserved(_ name: String) -> Bool { name.withNameBytes { isReserved($0) } }

  /// The tree's name if `stored` is that of a compressed tree. It is empty for the tree of dictionaries.
  package static func name(ofStored stored: String) -> String? {
    isReserved(stored) ? String(decoding: stored.utf8.dropLast(suffix.utf8.count), as: UTF8.self) : nil
  }

  /// The names that callers see.
  static func names(ofStored stored: [String]) -> [String] {
    stored.map { name(ofStored: $0) ?? $0 }.filter { !$0.isEmpty }
  }

  static func withStored<R>(
    _ name: UnsafeRawBufferPointer, _ body: (UnsafeRawBufferPointer) throws(DatabaseError) -> R
  ) throws(DatabaseError) -> R {
    try Allocation.withTemporary(name.count + suffix.utf8.count) { (stored) throws(DatabaseError) in
      stored.copyMemory(from: name)
      stored[name.count...].copyBytes(from: suffix.utf8)
      return try body(UnsafeRawBufferPointer(stored))
    }
  }
}
