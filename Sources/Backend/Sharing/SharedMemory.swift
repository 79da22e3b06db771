// The layout of PATH-shm, which the writer and the reader processes of a shared database map.
//
// It consists of 64-bit words and contains no pointers. It is never synced: the first participant initializes it.
//
//        0  the words of `Word`
//      256  bitmap of the blocks in use
//      512  the writer's process
//     4096  two descriptors of 4,096 bytes (`Descriptor`)
//    12288  256 block records of 64 bytes: the reader's process, and the number of slots that it has used
//    32768  256 blocks of 32 slots of 128 bytes
//
// A slot's first word is the pinned transaction, or 0. Its second cache line belongs to the writer, which reports a
// transaction and the pages that it holds back there.
//
// Any participant can write any word, so every value that is used as an index or a size is checked first.

import Synchronization

typealias SharedWord = UnsafeMutablePointer<Atomic<UInt64>>

extension SharedWord {
  var relaxed: UInt64 {
    @inline(__always) get { pointee.load(ordering: .relaxed) }
    @inline(__always) nonmutating set { pointee.store(newValue, ordering: .relaxed) }
  }
}

/// A trivial handle to the mapping. Unchecked Sendable: all access is atomic.
struct SharedMemory: @unchecked Sendable {
  /// The raw values are word offsets. `magic` and `layout` keep their places in every layout.
  enum Word: Int {
    case magic, layout, storeID, device, inode, nonce, pageSize
    /// The exported transaction, shifted left by one, and the index of its descriptor. Every pin loads it.
    case current = 16
    /// Nonzero after another file has taken the database's path.
    case replaced
    /// Nonzero while the writer needs the readers to release their `flock` (`Database+Format`).
    case releasesFlock
    /// Snapshots older than this transaction use no page from `protectedLimit` on (`Database+Export`).
    case protectedBefore = 48
    case protectedLimit, livePages, pendingPages
  }

  static var magic: UInt64 { 0x4D48_534C_4445_454E }  // "NEEDLSHM"
  static var layout: UInt64 { 1 }
  static var blocks: Int { 256 }
  static var blockSlots: Int { ReaderTable.piece }
  static var slotsMax: Int { blocks * blockSlots }
  static var headerBytes: Int { 32768 }
  static var byteCount: Int { headerBytes + slotsMax * ReaderTable.stride }

  let address: UnsafeMutableRawPointer

  @inline(__always) private func word(at offset: Int) -> SharedWord {
    (address + offset).assumingMemoryBound(to: Atomic<UInt64>.self)
  }

  @inline(__always) subscript(name: Word) -> SharedWord { word(at: 8 * name.rawValue) }

  var writerProcess: ProcessRecord { ProcessRecord(words: word(at: 512)) }

  /// The descriptor that a value of `current` names.
  func descriptor(of current: UInt64) -> Descriptor { Descriptor(words: word(at: 4096 + 4096 * Int(current & 1))) }

  // MARK: Blocks

  func process(ofBlock block: Int) -> ProcessRecord { ProcessRecord(words: word(at: 12288 + 64 * block)) }

  private func usedSlots(ofBlock block: Int) -> SharedWord { word(at: 12288 + 64 * block + 56) }

  private func bitmapWord(ofBlock block: Int) -> SharedWord { word(at: 256 + 8 * (block / 64)) }

  func slot(_ number: Int) -> SharedWord { word(at: Self.headerBytes + number * ReaderTable.stride) }

  /// The writer's report for a slot: a transaction, then the number of pages that it holds back.
  func report(ofSlot number: Int) -> SharedWord { slot(number) + 8 }

  /// Removes the block from the writer's scans. The caller must hold the block's lock.
  func clear(block: Int) {
    for i in 0..<Self.blockSlots { slot(block * Self.blockSlots + i).pointee.store(0, ordering: .releasing) }
    usedSlots(ofBlock: block).relaxed = 0
    bitmapWord(ofBlock: block).pointee.bitwiseAnd(~(1 << UInt64(block % 64)), ordering: .sequentiallyConsistent)
  }

  /// Adds the block to the writer's scans. The caller must hold the block's lock.
  func mark(block: Int) {
    bitmapWord(ofBlock: block).pointee.bitwiseOr(1 << UInt64(block % 64), ordering: .sequentiallyConsistent)
  }

  /// Must precede the slot's first pin: the writer scans only the slots that have been used.
  func noteUse(of slot: SharedWord) {
    let (block, index) = ((UnsafeMutableRawPointer(slot) - address - Self.headerBytes) / ReaderTable.stride)
      .quotientAndRemainder(dividingBy: Self.blockSlots)
    usedSlots(ofBlock: block).pointee.max(UInt64(index + 1), ordering: .sequentiallyConsistent)
  }

  func forEachBlock(_ body: (Int) -> Void) {
    for first in stride(from: 0, to: Self.blocks, by: 64) {
      var bits = bitmapWord(ofBlock: first).pointee.load(ordering: .acquiring)
      while bits != 0 {
        body(first + bits.trailingZeroBitCount)
        bits &= bits - 1
      }
    }
  }

  func forEachPin(inBlock block: Int, _ body: (_ slot: Int, _ transaction: UInt64) -> Void) {
    let used = min(usedSlots(ofBlock: block).pointee.load(ordering: .acquiring), UInt64(Self.blockSlots))
    for number in block * Self.blockSlots..<block * Self.blockSlots + Int(used) {
      let transaction = slot(number).pointee.load(ordering: .acquiring)
      if transaction != ReaderTable.idle { body(number, transaction) }
    }
  }

  func forEachPin(_ body: (_ slot: Int, _ transaction: UInt64) -> Void) {
    forEachBlock { forEachPin(inBlock: $0, body) }
  }
}
