// Sorts key-value pairs by a number, least significant digit first. The sort is stable, so ties keep their key order.
import CNeedletail
import NeedletailSystem

struct RadixSort: ~Copyable {
  /// What the passes move. The rank is split to avoid padding.
  private struct Item {
    let (low, high): (UInt32, UInt32)
    /// Of the pair's `Head` in `pairs`, which the budget for sorting keeps below 4 GiB.
    let offset: UInt32

    var rank: UInt64 { UInt64(high) << 32 | UInt64(low) }
  }

  /// The pair's key follows it.
  private struct Head: BitwiseCopyable {
    let fields: UnsafeRawPointer?
    let (fieldsCount, keyCount): (UInt32, UInt32)
  }

  private let flip: UInt64
  private var pairs = OutBuffer()
  private var items: [Item] = []
  private var moved: [Item] = []
  /// The bits that are set in any rank and in all. Only those that differ need a pass.
  private var bits = (any: UInt64(0), all: UInt64.max)
  /// For each digit of this pass: its count, and while `isMoving` its next place in `moved`.
  private var places: [UInt32] = []
  private var isMoving = false
  /// The next item of the pass, or of `next`.
  private var position = 0

  init(descends: Bool) { flip = descends ? .max : 0 }

  deinit {
    var pairs = pairs
    pairs.free()
  }

  var count: Int { items.count }
  var keyBytes: Int { pairs.count - count * MemoryLayout<Head>.size }

  /// Copies the key, because the scan's next step invalidates it.
  @inline(__always) mutating func add(_ pair: ScanEntry, rank: UInt64) {
    let rank = rank ^ flip
    bits = (bits.any | rank, bits.all & rank)
    items.append(Item(low: UInt32(truncatingIfNeeded: rank), high: UInt32(rank >> 32), offset: UInt32(pairs.count)))
    let head = Head(
      fields: pair.fields.baseAddress, fieldsCount: UInt32(pair.fields.count), keyCount: UInt32(pair.key.count))
    pairs.reserve(MemoryLayout<Head>.size).storeBytes(of: head, as: Head.self)
    pairs.advance(MemoryLayout<Head>.size)
    pairs.append(pair.key)
  }

  /// Counts or moves up to that many pairs. Returns true once all are sorted.
  mutating func sort(pairs most: Int) -> Bool {
    let varying = bits.any & ~bits.all
    guard varying != 0 else { return true }
    // A short range must not pay for a large table.
    let width = min(max(Int.bitWidth - count.leadingZeroBitCount, 4), 11)
    let (shift, mask) = (UInt64(varying.trailingZeroBitCount), UInt64(1) << width - 1)
    if position == 0, !isMoving { places = Array(repeating: 0, count: 1 << width) }
    if moved.isEmpty { moved = items }
    let (part, isMoving) = (items[position..<min(count, position + most)], isMoving)
    places.withUnsafeMutableBufferPointer { places in
      moved.withUnsafeMutableBufferPointer { moved in
        for item in part {
          let digit = Int(truncatingIfNeeded: item.rank &>> shift & mask)
          if isMoving { moved[Int(places[digit])] = item }
          places[digit] &+= 1
        }
      }
    }
    position = part.endIndex
    if position == count { endPass(of: mask << shift) }
    return false
  }

  private mutating func endPass(of digit: UInt64) {
    position = 0
    isMoving.toggle()
    guard isMoving else {
      swap(&items, &moved)
      bits.all |= digit
      return
    }
    var sum: UInt32 = 0
    for i in places.indices { (places[i], sum) = (sum, sum + places[i]) }
  }

  /// The pairs lie in key order, so each is a cache miss. Its head is requested first, and then its fields.
  @inline(__always) mutating func next() -> ScanEntry? {
    guard position < count, let start = pairs.bytes.baseAddress else { return nil }
    if position + 16 < count {
      let later = start + Int(items[position + 16].offset)
      nt_prefetch(later)
      nt_prefetch(later + 64)
      if let fields = start.loadUnaligned(fromByteOffset: Int(items[position + 8].offset), as: Head.self).fields {
        for line in 0..<4 { nt_prefetch(fields + 64 &* line) }
      }
    }
    let at = start + Int(items[position].offset)
    let head = at.loadUnaligned(as: Head.self)
    position += 1
    return ScanEntry(
      key: UnsafeRawBufferPointer(start: at + MemoryLayout<Head>.size, count: Int(head.keyCount)),
      fields: UnsafeRawBufferPointer(start: head.fields, count: Int(head.fieldsCount)))
  }
}
