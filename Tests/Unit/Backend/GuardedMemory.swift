// Turns a read beyond a key or a page into a fault.

import Glibc
import Testing

/// A region of memory between two that fault.
final class GuardedMemory {
  private static let margin = 1 << 20
  let bytes: UnsafeMutableRawBufferPointer

  init(count: Int) throws {
    let start = try #require(mmap(nil, count + 2 * Self.margin, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0))
    try #require(mprotect(start + Self.margin, count, PROT_READ | PROT_WRITE) == 0)
    bytes = .init(start: start + Self.margin, count: count)
  }

  deinit { munmap(bytes.baseAddress.map { $0 - Self.margin }, bytes.count + 2 * Self.margin) }

  func place(_ source: [UInt8], atEnd: Bool) -> UnsafeRawBufferPointer {
    let place = UnsafeMutableRawBufferPointer(rebasing: atEnd ? bytes.suffix(source.count) : bytes.prefix(source.count))
    place.copyBytes(from: source)
    return UnsafeRawBufferPointer(place)
  }
}
