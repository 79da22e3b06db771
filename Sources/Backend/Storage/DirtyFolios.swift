// Which blocks of the page cache's large folios are dirty. That decides whether pages may be stored through a mapping.
//
// On ext4, a write call visits all 512 buffer heads of its folio, which costs several times as much as copying a page. A store
// through a mapping costs only the copy, but the kernel then writes back the whole folio. So a store is allowed only where
// half of the folio is dirty anyway, which at most doubles the bytes that reach the disk. It is also allowed after as many
// write calls as the folio has blocks, if they have rewritten the same few. That adds at most one block for each call, and
// small commits to a few keys need it.
//
// Stores may begin *early* in a folio that the writer expects to make half dirty. That wastes the rest of the folio if it is
// written back before then. So each early start takes a deposit, which is returned once half of the blocks are written. The
// deposits come from a credit of one block for every sixteen that become dirty, which bounds the waste.
//
// The kernel or another process can write a folio back at any time. Blocks of earlier batches therefore count only while
// the kernel confirms that the folio is still dirty. Without such a confirmation, one batch must fill half of the folio.

/// Used by the writer only.
struct DirtyFolios {
  static let size: UInt64 = 2 << 20
  private static let blockSize: UInt64 = 4096
  private static let blocks = Int(size / blockSize)

  private struct Folio {
    var blocks = InlineArray<8, UInt64>(repeating: 0)
    var count = 0
    /// Whether the kernel will write back all blocks, whichever have been written.
    var isWhole = false
    var hasDeposit = false
    /// The write calls since the folio was clean.
    var calls = 0
    /// The number of blocks that the latest batch wrote.
    var batchCount = 0
    /// The last batch that wrote to the folio, and its last block there.
    var batch: UInt64 = 0
    var lastOffset: UInt64 = 0
  }

  private var folios: [Folio] = []
  private var batch: UInt64 = 0
  private var syncs: UInt64 = 0
  private var firstBatchAfterSync: UInt64 = 0
  /// Whether the kernel can report if a block is dirty.
  private var canConfirm: Bool
  /// The bytes that have become dirty, counted again after each known writeback.
  private(set) var dirtiedBytes: UInt64 = 0
  /// Where the next batches will write.
  var expected = InlineArray<2, RegionRest>(repeating: RegionRest())
  /// In dirty blocks, of which a deposit takes `deposit`.
  private var credit = 0
  private static let deposit = 16 * blocks
  /// Allows for a checkpoint that catches both expected folios, twice.
  private static let creditMax = 4 * deposit
  /// A folio that gets fewer calls between two writebacks gains nothing from stores, whose first takes a page fault.
  private static let earlyCalls = 32

  init(canConfirm: Bool) { self.canConfirm = canConfirm }

  /// `syncs`: how often the engine has synced the file. `metaSyncs` counts the checkpoints that have left the folios of
  /// newer batches dirty. They have cleaned most others, so they count too if the kernel cannot tell the two apart.
  mutating func beginBatch(syncs: UInt64, metaSyncs: UInt64 = 0) {
    batch += 1
    let syncs = canConfirm ? syncs : syncs &+ metaSyncs
    if syncs != self.syncs { (self.syncs, firstBatchAfterSync) = (syncs, batch) }
  }

  /// Records a write of the batch. `isDirty` queries the kernel about the block at an offset, and returns nil if that
  /// is unsupported.
  mutating func add(offset: UInt64, count: Int, isDirty: (UInt64) -> Bool?) {
    guard count > 0 else { return }
    for block in Int(offset / Self.blockSize)...Int((offset + UInt64(count) - 1) / Self.blockSize) {
      let number = block / Self.blocks
      if number >= folios.count || folios[number].batch != batch { enter(number, isDirty) }
      let (word, bit) = (block % Self.blocks / 64, UInt64(1) << UInt64(block % 64))
      if Self.mark(&folios[number], word: word, bit: bit, offset: UInt64(block) &* Self.blockSize) {
        noteNewBlock(number)
      }
    }
  }

  @inline(__always) private mutating func noteNewBlock(_ number: Int) {
    if !folios[number].isWhole { dirtiedBytes &+= Self.blockSize }
    let isRepaid = folios[number].count == Self.blocks / 2 && exchange(&folios[number].hasDeposit, with: false)
    credit = min(Self.creditMax, credit + 1 + (isRepaid ? Self.deposit : 0))
  }

  /// True if the block had not been written.
  @inline(__always) private static func mark(_ folio: inout Folio, word: Int, bit: UInt64, offset: UInt64) -> Bool {
    // Pages smaller than a block share it.
    if folio.batchCount == 0 || folio.lastOffset != offset { folio.batchCount += 1 }
    folio.lastOffset = offset
    guard folio.blocks[word] & bit == 0 else { return false }
    folio.blocks[word] |= bit
    folio.count += 1
    return true
  }

  /// Resets a folio's record if the folio has been written back. Called before the batch's first write to the folio,
  /// because that write makes it dirty again and would hide the writeback.
  private mutating func enter(_ number: Int, _ isDirty: (UInt64) -> Bool?) {
    if number >= folios.count {
      folios += repeatElement(Folio(), count: max(number + 1 - folios.count, folios.count / 2))
    }
    var isClean = folios[number].count == 0 || folios[number].batch < firstBatchAfterSync
    if !isClean, canConfirm, !mutant(.outsideWritebackIgnored) {
      let found = isDirty(folios[number].lastOffset)
      (isClean, canConfirm) = (found == false, found != nil)
    }
    if isClean { folios[number] = Folio() }
    (folios[number].batch, folios[number].batchCount) = (batch, 0)
  }

  /// Whether the batch may store into a folio that it has added to.
  func allowsStores(_ number: Int) -> Bool {
    guard canConfirm else { return folios[number].batchCount >= Self.blocks / 2 }
    return folios[number].isWhole || folios[number].count >= Self.blocks / 2
      || folios[number].calls >= max(Self.blocks, 16 * folios[number].count)
  }

  /// Whether it may store into one that is expected to become half dirty.
  func allowsEarlyStores(_ number: Int) -> Bool {
    guard canConfirm, folios[number].calls >= Self.earlyCalls, credit >= Self.deposit else { return false }
    return expected.indices.contains {
      expected[$0].offset / Self.size == number
        && folios[number].count + expected[$0].bytes / Int(Self.blockSize) >= Self.blocks / 2
    }
  }

  mutating func noteCall(_ number: Int) { folios[number].calls += 1 }

  /// Records a store into a huge page.
  mutating func noteStore(_ number: Int) {
    if !allowsStores(number) {
      folios[number].hasDeposit = true
      credit -= Self.deposit
    }
    fill(number)
  }

  /// Marks all blocks of a folio as dirty. The batch must have added to it.
  mutating func fill(_ number: Int) {
    guard !exchange(&folios[number].isWhole, with: true) else { return }
    dirtiedBytes += UInt64(Self.blocks - folios[number].count) * Self.blockSize
  }
}
