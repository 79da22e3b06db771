// The key or key range of a watcher. It owns its bytes.
import Glibc

/// [begin, end), a single key, or all keys from `begin` on. Sendable because it is immutable.
final class WatchedKeys: @unchecked Sendable {
  let begin: UnsafeRawBufferPointer
  /// Exclusive, or nil if unbounded. For a single key, it equals `begin`.
  let end: UnsafeRawBufferPointer?
  let isSingle: Bool
  private let memory: UnsafeMutableRawPointer

  /// Follows etcd: an empty `rangeEnd` means the single key, and one zero byte means no upper bound. An empty key is
  /// treated as one zero byte.
  init(key: UnsafeRawBufferPointer, rangeEnd: UnsafeRawBufferPointer) {
    let keyCount = max(key.count, 1)
    let isUnbounded = rangeEnd.count == 1 && rangeEnd[0] == 0
    let memory = UnsafeMutableRawPointer.allocate(byteCount: keyCount + rangeEnd.count, alignment: 1)
    memory.storeBytes(of: 0, as: UInt8.self)
    if let source = key.baseAddress { memcpy(memory, source, key.count) }
    if let source = rangeEnd.baseAddress { memcpy(memory + keyCount, source, rangeEnd.count) }
    self.memory = memory
    begin = UnsafeRawBufferPointer(start: memory, count: keyCount)
    isSingle = rangeEnd.count == 0
    end =
      isUnbounded ? nil : isSingle ? begin : UnsafeRawBufferPointer(start: memory + keyCount, count: rangeEnd.count)
  }

  deinit { memory.deallocate() }

  var byteCount: Int { begin.count + (isSingle ? 0 : end?.count ?? 1) }

  /// Whether the range can contain no key.
  var isEmpty: Bool {
    guard !isSingle, let end else { return false }
    return WatchedKeys.compare(begin, end) >= 0
  }

  /// Lexicographic order of unsigned bytes. A prefix sorts first.
  static func compare(_ a: UnsafeRawBufferPointer, _ b: UnsafeRawBufferPointer) -> Int {
    let common = min(a.count, b.count)
    if common > 0, let x = a.baseAddress, let y = b.baseAddress {
      let difference = memcmp(x, y, common)
      if difference != 0 { return Int(difference) }
    }
    return a.count - b.count
  }

  /// Orders by start key, then by end key.
  static func order(_ a: WatchedKeys, _ b: WatchedKeys) -> Int {
    let order = compare(a.begin, b.begin)
    if order != 0 { return order }
    switch (a.end, b.end) {
    case (nil, nil): return 0
    case (nil, _): return 1
    case (_, nil): return -1
    case (let x?, let y?): return compare(x, y)
    }
  }
}

/// A dictionary key that compares by content. It does not own its bytes, so the caller must keep them alive.
struct WatchedKey: Hashable {
  let bytes: UnsafeRawBufferPointer

  init(_ bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

  static func == (a: WatchedKey, b: WatchedKey) -> Bool { WatchedKeys.compare(a.bytes, b.bytes) == 0 }

  func hash(into hasher: inout Hasher) { hasher.combine(bytes: bytes) }
}
