// A tree's name as a snapshot carries it: 32 bytes, so that readers find a tree without a lock or an allocation.

/// The name's length, its bytes, and zero padding. Trees with longer names are packed.
struct TreeLabel: Equatable {
  private(set) var words = SIMD4<UInt64>(repeating: 0)

  /// The label of an unused slot. No name has it.
  static let none = TreeLabel()

  private init() {}

  init?(_ name: String) {
    guard let label = name.withNameBytes({ TreeLabel($0) }) else { return nil }
    self = label
  }

  init?(_ name: UnsafeRawBufferPointer) {
    guard 1...nameMax ~= name.count else { return nil }
    withUnsafeMutableBytes(of: &words) { label in
      label[0] = UInt8(truncatingIfNeeded: name.count)
      UnsafeMutableRawBufferPointer(rebasing: label[1...]).copyMemory(from: name)
    }
  }

  /// Nil if the length is impossible.
  init?(words: SIMD4<UInt64>) {
    guard words[0].littleEndian & 0xFF < 32 else { return nil }
    self.words = words
  }

  var name: String {
    withUnsafeBytes(of: words) { label in String(decoding: label[1..<1 + Int(label[0])], as: UTF8.self) }
  }
}

extension String {
  /// Unlike `withUTF8`, this needs no copy of the string, whose reference count other threads may share.
  @inline(__always) package func withNameBytes<R, E>(_ body: (UnsafeRawBufferPointer) throws(E) -> R) throws(E) -> R {
    let found = utf8.withContiguousStorageIfAvailable { bytes in
      Result { () throws(E) in try body(UnsafeRawBufferPointer(bytes)) }
    }
    guard let found else { preconditionFailure("a string on Linux is contiguous") }
    return try found.get()
  }
}
