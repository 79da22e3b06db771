// The fuzzer's input, consumed as a sequence of choices.

/// Bytes taken one after another; zeros when there are no more.
struct Input {
  private let bytes: UnsafeRawBufferPointer
  private var at = 0

  init(_ bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

  var isEmpty: Bool { at >= bytes.count }

  mutating func byte() -> UInt8 {
    defer { at += 1 }
    return at < bytes.count ? bytes[at] : 0
  }

  mutating func bool() -> Bool { byte() & 1 == 1 }

  /// Of `count` bytes, the highest first.
  mutating func number(_ count: Int) -> UInt64 {
    (0..<count).reduce(0) { value, _ in value << 8 | UInt64(byte()) }
  }

  mutating func take(_ count: Int) -> [UInt8] { (0..<count).map { _ in byte() } }

  mutating func pick<Element>(_ choices: [Element]) -> Element { choices[Int(byte()) % choices.count] }

  mutating func rest() -> [UInt8] {
    defer { at = bytes.count }
    return at < bytes.count ? Array(bytes[at...]) : []
  }
}
