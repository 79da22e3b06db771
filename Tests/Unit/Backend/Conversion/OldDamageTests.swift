// Damaged files of earlier releases: each gives its entries or a typed error, and stays as it is.

import Foundation
import TestSupport
import Testing

@testable import NeedletailBackend

struct OldDamageTests {
  /// Offsets in `OldFile.small`, whose newer meta page is the second.
  private struct Places {
    let meta = 4096
    let root: Int
    /// The root's children and their counts.
    let children: Int
    let counts: Int
    /// The root's second child.
    let leaf: Int
    let run: Int

    init(_ bytes: Data) throws {
      let root = bytes.number(at: meta + 160, as: UInt32.self) * 4096
      let separators = bytes.number(at: root + 20, as: UInt16.self)
      self.root = root
      children = root + 64 + 8 * separators
      counts = children + 4 * (separators + 1)
      leaf = bytes.number(at: children + 4, as: UInt32.self) * 4096
      run = try #require(try pagesInUse(bytes).first { bytes[$0 * 4096 + 16] == 3 }) * 4096
    }
  }

  private func expectRejection(_ bytes: Data, _ isExpected: (DatabaseError) -> Bool) throws {
    let fixture = try OldFixture(bytes: bytes)
    for mode in [AccessMode.turnWriter, .reader] {
      let error = try #require(throws: DatabaseError.self) { try fixture.open(mode) }
      #expect(isExpected(error), "\(error)")
    }
    #expect(fixture.isUnchanged && !FileLock.isInUse(fixture.path))
  }

  private func isNoValidMeta(_ error: DatabaseError) -> Bool { if case .noValidMeta = error { true } else { false } }

  // MARK: Pages

  @Test func eachCheckFindsItsFault() throws {
    let whole = try OldFile.small.bytes()
    let at = try Places(whole)
    let count = whole.number(at: at.leaf + 20, as: UInt16.self)
    let faults: [(CorruptionReason, page: Int, (inout Data) -> Void)] = [
      (.checksum, at.leaf, { $0[at.run + 40] ^= 1 }),
      (.identity, at.leaf, { $0[at.leaf + 4] ^= 1 }),
      (.kind, at.leaf, { $0[at.leaf + 17] = 1 }),
      (.kind, at.leaf, { $0[at.leaf + 18] = 1 }),
      (.transaction, at.leaf, { $0[at.leaf + 14] = 1 }),
      (.transaction, at.run, { $0[at.run + 14] = 1 }),
      (.bounds, at.run, { $0[at.run + 24] += 1 }),
      (.bounds, at.leaf, { $0.store(UInt16.max, at: at.leaf + 20) }),
      (.bounds, at.leaf, { $0.store(UInt16(4094), at: at.leaf + 32 + 8 * count) }),
      (.bounds, at.leaf, { $0[at.leaf + 28] ^= 1 }),
      (.order, at.leaf, { $0.store(UInt64.max, at: at.leaf + 32) }),
      (.fences, at.leaf, { $0.store(UInt64(0), at: at.leaf + 32) }),
      (.prefix, at.leaf, { $0[at.leaf + 22] = 1 }),
      (.count, at.root, { $0[at.counts] += 1 }),
      (
        .count, at.root,
        {
          $0[at.counts] += 1
          $0[at.counts + 2] -= 1
        }
      ),
      (.pageOutOfFile, at.root, { $0.store(UInt32.max, at: at.children) }),
      (.kind, at.root, { $0.store(UInt32(at.root / 4096), at: at.children) }),
    ]
    for (reason, page, damage) in faults {
      var bytes = whole
      damage(&bytes)
      bytes.sealOldPage(at: page, pageSize: 4096)
      try expectRejection(bytes) { if case .corrupt(_, reason) = $0 { true } else { false } }
      #expect(try OldFixture(bytes: bytes).old().check().problems.first?.reason == reason)
    }
  }

  @Test func aRunOfTwoEntriesIsFound() throws {
    var bytes = try OldFile.small.bytes()
    // The leaves' references to runs, which are the last 16 bytes of their records.
    let references = try pagesInUse(bytes).map { $0 * 4096 }.filter { bytes[$0 + 16] == 1 }.flatMap { leaf in
      let count = bytes.number(at: leaf + 20, as: UInt16.self)
      return (0..<count).map { leaf + bytes.number(at: leaf + 32 + 8 * count + 2 * $0, as: UInt16.self) }
        .filter { bytes[$0 + 3] >= 0x80 }.map { $0 + 4 + max(0, bytes.number(at: $0, as: UInt16.self) - 8) }
    }
    bytes.replaceSubrange(references[1]..<references[1] + 16, with: bytes[references[0]..<references[0] + 16])
    bytes.sealOldPage(at: references[1] & ~4095, pageSize: 4096)
    try expectRejection(bytes) { if case .corrupt(_, .sharedPage) = $0 { true } else { false } }
  }

  @Test func skippingDamageLosesOnlyWhatItLists() throws {
    var bytes = try OldFile.small.bytes()
    let at = try Places(bytes)
    // A leaf, and both bitmaps.
    for offset in [at.leaf, 2 * 4096, 3 * 4096] { bytes[offset + 100] ^= 1 }
    try expectRejection(bytes) { $0 == .corrupt(page: 3, reason: .checksum) }
    let fixture = try OldFixture(bytes: bytes)
    let old = try fixture.old(skipsDamage: true)
    let lost = UInt64(bytes.number(at: at.leaf + 20, as: UInt16.self))
    #expect(try old.digest().entries == OldFile.small.digest.entries - lost)
    let why = DatabaseError.corrupt(page: UInt32(at.leaf / 4096), reason: .checksum).description
    #expect(old.losses == [Salvage.Loss(page: UInt32(at.leaf / 4096), tree: "default", entries: lost, why: why)])
    var trees: Set<Int> = []
    try old.forEach(inTree: 1) { tree, _, _ in trees.insert(tree) }
    #expect(trees == [1] && old.losses.count == 1)
  }

  @Test func aTruncatedFileIsAnErrorAndNoSignal() throws {
    let whole = try OldFile.small.bytes()
    for length in [4096, 9000, whole.count / 2] {
      try expectRejection(whole.prefix(length), isNoValidMeta)
      let old = try OldFixture(bytes: whole.prefix(length)).old(skipsDamage: true)
      #expect(try old.digest().entries + old.losses.reduce(0) { $0 + $1.entries } == OldFile.small.digest.entries)
    }
    let fixture = try OldFixture()
    let old = try fixture.old()
    try #require(truncate(fixture.path, 5 * 4096) == 0)
    #expect(throws: DatabaseError.self) { try old.digest() }
  }

  // MARK: Meta pages

  @Test(arguments: [OldFile.small, .deep, .largePages], [0, 1])
  func aTornMetaPageLeavesTheOtherCheckpoint(_ file: OldFile, slot: Int) throws {
    var bytes = try file.bytes()
    bytes[slot * max(4096, bytes.number(at: 12, as: UInt32.self)) + 8] = 4
    #expect(try OldFixture(bytes: bytes).open(.writer).digest() == file.digest)
  }

  @Test func aZeroedMetaPageIsAnErrorOnlyIfItWasTheNewer() throws {
    var (newer, older) = (try OldFile.killed.bytes(), try OldFile.killed.bytes())
    newer.resetBytes(in: 0..<4096)
    older.resetBytes(in: 4096..<8192)
    try expectRejection(newer, isNoValidMeta)
    #expect(try OldFixture(bytes: older).open(.writer).digest() == OldFile.killed.digest)
  }

  @Test func anOlderCheckpointWhosePagesWereReusedIsRejected() throws {
    var bytes = try OldFile.small.bytes()
    let at = try Places(bytes)
    bytes[at.meta + 100] ^= 1
    bytes[at.leaf + 14] = 1
    bytes.sealOldPage(at: at.leaf, pageSize: 4096)
    try expectRejection(bytes, isNoValidMeta)
  }

  /// The version, the page size, the counters, the pages, the trees, a name's length, a root and its level.
  @Test(arguments: [8, 12, 20, 28, 36, 48, 128, 160, 164]) func anImpossibleMetaPageIsAnErrorInEitherSlot(_ field: Int)
    throws
  {
    for meta in field == 8 ? [4096] : [0, 4096] {
      var bytes = try OldFile.small.bytes()
      bytes.store(UInt32.max, at: meta + field)
      bytes.sealOldMeta(at: meta)
      try expectRejection(bytes, isNoValidMeta)
    }
  }

  // MARK: Random damage

  @Test(arguments: seeds(4), [false, true]) func randomDamageGivesAnIntactDatabaseOrATypedError(
    seed: UInt64, forges: Bool
  ) throws {
    var random = SeededGenerator(seed)
    let file = seed % 4 == 0 ? OldFile.deep : .small
    let whole = try file.bytes()
    let pageSize = whole.number(at: 12, as: UInt32.self)
    let pages = try pagesInUse(whole).map { $0 * pageSize }.filter {
      whole.number(at: $0 + 4, as: UInt32.self) * pageSize == $0
    }
    var rejections = 0
    for round in 0..<(seed % 4 == 0 ? 8 : 25) {
      var bytes = whole
      let page = random.pick(pages)
      for _ in 0...random.below(3) {
        bytes[page + 4 + random.below(random.pick([28, 200, pageSize - 4]))] ^= random.pick([1, 2, 16, 128, 255])
      }
      if forges { bytes.sealOldPage(at: page, pageSize: pageSize) }
      let fixture = try OldFixture(bytes: bytes)
      let salvage = try fixture.old(skipsDamage: true)
      let found = try salvage.digest()
      salvage.close()
      #expect(found.entries + salvage.losses.reduce(0) { $0 + $1.entries } == file.digest.entries, "round \(round)")
      do {
        let reader = try fixture.open(.reader)
        #expect(try reader.digest() == (forges ? found : file.digest) && reader.check().isClean, "round \(round)")
      } catch DatabaseError.corrupt {
        rejections += 1
        #expect(!salvage.losses.isEmpty && fixture.isUnchanged, "round \(round)")
      }
    }
    #expect(rejections > 0)
  }
}

private func pagesInUse(_ bytes: Data) throws -> [Int] {
  let fixture = try OldFixture(bytes: bytes)
  let old = try fixture.old()
  let live = try old.checkpoint.readBitmap(old.lock.borrowedDescriptor, path: fixture.path)
  old.close()
  return (0..<old.checkpoint.pages).filter(live.contains)
}
