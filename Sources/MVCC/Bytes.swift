// Comparison and hashing of byte strings stored in pages.
import Glibc

/// The trees' key order: lexicographic over unsigned bytes, with a prefix sorting first.
@inline(__always)
func compareBytes(_ a: UnsafeRawBufferPointer, _ b: UnsafeRawBufferPointer) -> Int {
  let common = min(a.count, b.count)
  if common > 0, let x = a.baseAddress, let y = b.baseAddress {
    let difference = memcmp(x, y, common)
    if difference != 0 { return Int(difference) }
  }
  return a.count &- b.count
}

/// A key in a pinned page or in `KeyCopies`, hashed and compared by content.
struct PinnedKey: Hashable {
  var bytes: UnsafeRawBufferPointer

  static func == (a: PinnedKey, b: PinnedKey) -> Bool { compareBytes(a.bytes, b.bytes) == 0 }

  func hash(into hasher: inout Hasher) { hasher.combine(bytes: bytes) }
}

/// Copies of keys that a cursor has assembled, which stay valid as long as this value.
struct KeyCopies: ~Copyable {
  private var blocks: [UnsafeMutableRawBufferPointer] = []
  private var rest = UnsafeMutableRawBufferPointer(start: nil, count: 0)

  deinit { for block in blocks { block.deallocate() } }

  mutating func keep(_ key: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
    if rest.count < key.count {
      rest = .allocate(byteCount: max(key.count, 16 << 10), alignment: 1)
      blocks.append(rest)
    }
    rest.copyMemory(from: key)
    defer { rest = UnsafeMutableRawBufferPointer(rebasing: rest[key.count...]) }
    return UnsafeRawBufferPointer(rebasing: rest[..<key.count])
  }
}
