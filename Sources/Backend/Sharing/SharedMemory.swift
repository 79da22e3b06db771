// The layout of PATH-shm, which the writer and the reader processes of a shared database map.
//
// It consists of 64-bit words and contains no pointers. It is never synced: the first participant initializes it.
//
//        0  the words of `Word`
//      256  bitmap of the blocks in use
//      512  the writer's process
//     1024  bitmap of the extra blocks in use
//     4096  two descriptors of 4,096 bytes (`Descriptor`)
//    12288  256 block records of 64 bytes: the reader's process, and the number of slots that it has used
//    32768  256 blocks of 32 slots of 128 bytes
//  1081344  if extended: 3,328 records of extra blocks
//  1294336  if extended: 3,328 extra blocks, ending below 8 MiB
//
// A slot's first word is the pinned transaction, or 0. In the slot's second cache line, the writer reports that
// transaction and the number of pages that the pin holds back. Extra blocks interleave their slots in pairs, so each of
// their slots has only one cache line, and its report starts at the third word. `Participant+Blocks` describes the
// extension.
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
  /// The raw values are word offsets. `magic` and `layout` keep their places in every layout, and the other words up
  /// to `replaced` have had theirs in all layouts so far.
  enum Word: Int {
    case magic, layout, storeID, device, inode, nonce, pageSize
    /// The length of the file's allocated prefix (`SharedFile+Space`).
    case allocatedBytes
    /// The exported transaction, shifted left by one, and the index of its descriptor. Every pin loads it.
    case current = 16
    /// Nonzero after another file has taken the database's path.
    case replaced
    /// Nonzero once the file has the extra blocks (`Participant+Blocks`).
    case isExtended
    /// The status of a read replica (`SharedStatus`). Both are 0 for any other writer.
    case available, confirmedAt
    /// The writer's `HugePages.Setting`.
    case hugePages
    /// Snapshots older than this transaction use no page from `protectedLimit` on (`Database+Export`).
    case protectedBefore = 48
    case protectedLimit, livePages, pendingPages
    /// The newest durable transaction. It is current only while `syncingTurn` equals `turnsTaken`, because a new
    /// holder counts its turn before it knows that transaction (`TurnLock`).
    case synced, syncingTurn
    /// Counts the turns of writers (`Database+Turns`).
    case turnsTaken = 56
    /// See `TurnLock`.
    case turnWanted, turnEndings, gateOpenings, turnThread
    /// See `Handover`.
    case handedCheckpoint, handedEntries
    /// Nonzero from an update that the holder of the turn does not sync at once until the end of that turn.
    case turnUnsynced
  }

  static var magic: UInt64 { 0x4D48_534C_4445_454E }  // "NEEDLSHM"
  static var layout: UInt64 { 3 }
  /// Whether a file of this layout has the words up to `replaced`, so that its participants can be notified.
  static func hasKnownHeader(layout: UInt64) -> Bool { 1...Self.layout ~= layout }

  /// Throws unless this process can join participants that use `layout`. `path` is that of the database.
  static func check(layout: UInt64, path: String) throws(DatabaseError) {
    guard layout != Self.layout else { return }
    if hasKnownHeader(layout: layout) { throw .oldFileInUse(path: path) }
    throw .unsupportedVersion(found: UInt32(clamping: layout), supported: UInt32(Self.layout))
  }

  /// The number of blocks before the extension, and after it.
  static var baseBlocks: Int { 256 }
  static var blocks: Int { 3584 }
  static var blockSlots: Int { ReaderTable.piece }
  static var baseSlots: Int { baseBlocks * blockSlots }
  static var slotsMax: Int { blocks * blockSlots }
  static var headerBytes: Int { 32768 }
  static var blockBytes: Int { blockSlots * ReaderTable.stride }
  /// The least length of the file.
  static var byteCount: Int { headerBytes + baseBlocks * blockBytes }
  /// The least length of an extended file, and the length of every mapping.
  static var extendedByteCount: Int { 8 << 20 }
  private static var extraSlotsOffset: Int { byteCount + 64 * (blocks - baseBlocks) }

  let address: UnsafeMutableRawPointer

  @inline(__always) private func word(at offset: Int) -> SharedWord {
    (address + offset).assumingMemoryBound(to: Atomic<UInt64>.self)
  }

  @inline(__always) subscript(name: Word) -> SharedWord { word(at: 8 * name.rawValue) }

  var writerProcess: ProcessRecord { ProcessRecord(words: word(at: 512)) }

  /// The descriptor that a value of `current` names.
  func descriptor(of current: UInt64) -> Descriptor { Descriptor(words: word(at: 4096 + 4096 * Int(current & 1))) }

  // MARK: Blocks

  private func record(ofBlock block: Int) -> SharedWord {
    word(at: block < Self.baseBlocks ? 12288 + 64 * block : Self.byteCount + 64 * (block - Self.baseBlocks))
  }

  func process(ofBlock block: Int) -> ProcessRecord { ProcessRecord(words: record(ofBlock: block)) }

  private func usedSlots(ofBlock block: Int) -> SharedWord { record(ofBlock: block) + 7 }

  private func bitmapWord(ofBlock block: Int) -> SharedWord {
    word(at: block < Self.baseBlocks ? 256 + 8 * (block / 64) : 1024 + 8 * ((block - Self.baseBlocks) / 64))
  }

  func isMarked(block: Int) -> Bool { bitmapWord(ofBlock: block).relaxed >> UInt64(block % 64) & 1 == 1 }

  func slot(_ number: Int) -> SharedWord {
    guard number >= Self.baseSlots else { return word(at: Self.headerBytes + number * ReaderTable.stride) }
    let (extra, index) = (number - Self.baseSlots).quotientAndRemainder(dividingBy: Self.blockSlots)
    return word(at: Self.extraSlotsOffset + extra / 2 * Self.blockBytes + extra % 2 * 64 + index * ReaderTable.stride)
  }

  private func number(of slot: SharedWord) -> Int {
    let offset = UnsafeMutableRawPointer(slot) - address
    guard offset >= Self.extraSlotsOffset else { return (offset - Self.headerBytes) / ReaderTable.stride }
    let (pair, rest) = (offset - Self.extraSlotsOffset).quotientAndRemainder(dividingBy: Self.blockBytes)
    return Self.baseSlots + (2 * pair + rest / 64 % 2) * Self.blockSlots + rest / ReaderTable.stride
  }

  /// The writer's report for a slot: a transaction, then the number of pages that it holds back.
  func report(ofSlot number: Int) -> SharedWord { slot(number) + (number < Self.baseSlots ? 8 : 2) }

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
    let (block, index) = number(of: slot).quotientAndRemainder(dividingBy: Self.blockSlots)
    usedSlots(ofBlock: block).pointee.max(UInt64(index + 1), ordering: .sequentiallyConsistent)
  }

  /// `count` is `Participant.blockCount`.
  @inline(__always) func forEachBlock(below count: Int, _ body: (Int) -> Void) {
    for first in stride(from: 0, to: count, by: 64) {
      var bits = bitmapWord(ofBlock: first).pointee.load(ordering: .acquiring)
      while bits != 0 {
        body(first + bits.trailingZeroBitCount)
        bits &= bits - 1
      }
    }
  }

  @inline(__always) func forEachPin(inBlock block: Int, _ body: (_ slot: Int, _ transaction: UInt64) -> Void) {
    let used = min(usedSlots(ofBlock: block).pointee.load(ordering: .acquiring), UInt64(Self.blockSlots))
    let (first, start) = (block * Self.blockSlots, slot(block * Self.blockSlots))
    for i in 0..<Int(used) {
      let transaction = (start + i &* (ReaderTable.stride / 8)).pointee.load(ordering: .acquiring)
      if transaction != ReaderTable.idle { body(first &+ i, transaction) }
    }
  }
}
