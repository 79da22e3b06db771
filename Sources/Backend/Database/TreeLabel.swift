// A tree's name as a snapshot carries it: 32 bytes, so that readers find a tree without a lock or an allocation.

/// The name's length, its bytes, and zero padding. Trees with longer names are packed.
struct TreeLabel: Equatable {
  private(set) var words = SIMD4<UInt64>(repeating: 0)

  /// The label of an unused slot. No name has it.
  static let none = TreeLabel()

  private init() {}

  init?(_ name: String) {
    guard Meta.isValidName(name) else { return nil }
    var name = name
    name.withUTF8 { bytes in
      withUnsafeMutableBytes(of: &words) { label in
        label[0] = UInt8(truncatingIfNeeded: bytes.count)
        UnsafeMutableRawBufferPointer(rebasing: label[1...]).copyMemory(from: UnsafeRawBufferPointer(bytes))
      }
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
