// Which blocks of the page cache's large folios are dirty. That decides whether pages may be stored through a mapping.
//
// On ext4, a write call visits all 512 buffer heads of its folio, which costs several times as much as copying a page. A store
// through a mapping costs only the copy, but the kernel then writes back the whole folio. So a store is allowed only where
// half of the folio is dirty anyway, which at most doubles the bytes that reach the disk. It is also allowed after as many
// write calls as the folio has blocks, if they have rewritten the same few. That adds at most one block for each call, and
// small commits to a few keys need it.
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

  init(canConfirm: Bool) { self.canConfirm = canConfirm }

  /// `syncs`: how often the engine has synced the file.
  mutating func beginBatch(syncs: UInt64) {
    batch += 1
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
        dirtiedBytes &+= Self.blockSize
      }
    }
  }

  /// True if the block was clean.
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
    return folios[number].count >= Self.blocks / 2
      || folios[number].calls >= max(Self.blocks, 16 * folios[number].count)
  }

  mutating func noteCall(_ number: Int) { folios[number].calls += 1 }

  /// Marks all blocks of a folio as dirty. The batch must have added to it.
  mutating func fill(_ number: Int) {
    guard folios[number].count < Self.blocks else { return }
    dirtiedBytes += UInt64(Self.blocks - folios[number].count) * Self.blockSize
    (folios[number].blocks, folios[number].count) = (InlineArray(repeating: .max), Self.blocks)
  }
}
