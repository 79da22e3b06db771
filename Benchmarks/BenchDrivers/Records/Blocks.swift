// Keys and records that are prepared before the clock starts.
import Glibc

/// Contiguous keys.
final class KeyBlock {
  private let capacity: Int
  private let bytes: UnsafeMutableRawPointer
  private let list: UnsafeMutablePointer<Bytes>

  init(capacity: Int) throws {
    self.capacity = capacity
    bytes = try FreeMemory.allocate(capacity * (Record.keyLengthMax + 1), for: "a block of keys")
    list = .allocate(capacity: capacity)
  }

  deinit {
    free(bytes)
    list.deallocate()
  }

  /// Replaces the keys with those of the records that `id` returns. The result is valid while the block exists.
  func fill(_ count: Int, areMissing: Bool = false, id: (_ index: Int) -> UInt64) -> UnsafeBufferPointer<Bytes> {
    precondition(count <= capacity)
    var end = bytes
    for i in 0..<count {
      let length = areMissing ? Record.writeMissingKey(after: id(i), to: end) : Record.writeKey(id: id(i), to: end)
      list[i] = Bytes(start: end, count: length)
      end += length
    }
    return UnsafeBufferPointer(start: list, count: count)
  }

  /// Replaces the keys with one.
  func key(_ id: UInt64) -> Bytes { fill(1) { _ in id }[0] }
}

/// The edits of one transaction, in contiguous memory: puts, and then deletions.
package final class RecordBlock {
  /// The number of puts.
  @exclusivity(unchecked) package private(set) var count = 0
  @exclusivity(unchecked) private var bytes = UnsafeMutableRawBufferPointer(start: nil, count: 0)
  /// The bounds of each key and value.
  @exclusivity(unchecked) private var offsets = [0]
  @exclusivity(unchecked) private var ids: [UInt64] = []

  deinit { free(bytes.baseAddress) }

  /// The indexes of the keys to delete.
  var deletions: Range<Int> { count..<offsets.count / 2 }

  /// Replaces the edits with puts of the records that `id` returns.
  func fill(_ count: Int, deleting deleted: Range<UInt64> = 0..<0, id: (_ index: Int) -> UInt64) throws {
    ids.removeAll(keepingCapacity: true)
    for i in 0..<count { ids.append(id(i)) }
    try reserve(ids.reduce(0) { $0 + Record.length(of: $1) } + deleted.reduce(0) { $0 + Record.keyLength(of: $1) })
    offsets.removeLast(offsets.count - 1)
    self.count = count
    for id in ids { append(id, hasValue: true) }
    for id in deleted { append(id, hasValue: false) }
  }

  private func reserve(_ length: Int) throws {
    guard length >= bytes.count else { return }
    free(exchange(&bytes, with: UnsafeMutableRawBufferPointer(start: nil, count: 0)).baseAddress)
    // Batches of mixed sizes differ a little.
    let capacity = length + length / 8 + 1
    let memory = try FreeMemory.allocate(capacity, copies: 2, for: "a batch of \(readable(bytes: length))")
    bytes = UnsafeMutableRawBufferPointer(start: memory, count: capacity)
  }

  private func append(_ id: UInt64, hasValue: Bool) {
    let start = offsets[offsets.count - 1]
    let base = bytes.baseAddress.unsafelyUnwrapped
    let middle = start + Record.writeKey(id: id, to: base + start)
    offsets.append(middle)
    offsets.append(middle + (hasValue ? Record.writeValue(id: id, to: base + middle) : 0))
  }

  @inline(__always) package func key(_ i: Int) -> Bytes { Bytes(rebasing: bytes[offsets[2 * i]..<offsets[2 * i + 1]]) }
  @inline(__always) package func value(_ i: Int) -> Bytes {
    Bytes(rebasing: bytes[offsets[2 * i + 1]..<offsets[2 * i + 2]])
  }
}

extension Bytes {
  /// Negative, zero or positive, in the order of keys.
  @inline(__always) func compare(_ other: Bytes) -> Int {
    guard let own = baseAddress, let theirs = other.baseAddress else { return count - other.count }
    let order = memcmp(own, theirs, Swift.min(count, other.count))
    return order != 0 ? Int(order) : count &- other.count
  }

  /// Returns the number of bytes.
  @inline(__always) @discardableResult package func copy(to destination: UnsafeMutableRawPointer) -> Int {
    if let baseAddress { destination.copyMemory(from: baseAddress, byteCount: count) }
    return count
  }

  /// A hash of all bytes. It is not cryptographic.
  @inline(__always) package func hash(seed: UInt64 = 0) -> UInt64 {
    let last =
      count >= 8 ? loadUnaligned(fromByteOffset: count &- 8, as: UInt64.self) : reduce(0) { $0 << 8 | UInt64($1) }
    var hash = mix64(last ^ seed) &+ UInt64(count)
    for index in 0..<(count &- 1) / 8 {
      let word = loadUnaligned(fromByteOffset: 8 &* index, as: UInt64.self)
      let product = (hash ^ word).multipliedFullWidth(by: 0x9E37_79B9_7F4A_7C15)
      hash = product.high ^ product.low
    }
    return hash
  }
}
