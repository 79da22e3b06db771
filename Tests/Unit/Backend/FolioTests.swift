// A file that is written both by system calls and through a mapping holds the last write. The mapping is used only
// where it causes no extra disk writes.
import CNeedletail
import Foundation
import NeedletailSystem
import Testing

@testable import NeedletailBackend

extension Trait where Self == ConditionTrait {
  /// The engine writes through a mapping only on ext4.
  fileprivate static var needsExt4: Self {
    .enabled(if: try withStore { $0.fileSystem == .ext4 }, "the temporary directory is not on ext4")
  }

  fileprivate static var needsCachestat: Self {
    .enabled(if: try withStore { nt_has_dirty($0.descriptor, 0, 1) >= 0 }, "cachestat is unavailable")
  }
}

/// A file larger than `fitting` counts as larger than memory.
private func withStore<Value>(fitting: UInt64? = nil, _ body: (FilePageStore) throws -> Value) throws -> Value {
  let directory = try TemporaryDirectory()
  var options = DatabaseOptions()
  options.reservation = 1 << 30
  let store = try FilePageStore.open(directory.file("folios"), as: .writer, options, hugePages: .always)
  defer { store.close() }
  let normal = MemoryLimit.large.load(ordering: .relaxed)
  MemoryLimit.large.store(fitting ?? normal, ordering: .relaxed)
  defer { MemoryLimit.large.store(normal, ordering: .relaxed) }
  return try body(store)
}

struct FolioTests {
  private let pageSize = 4096
  private let folio: UInt64 = 2 << 20

  /// One batch that writes these blocks of folio 3.
  private func write(_ blocks: Range<Int>, _ folios: inout DirtyFolios, syncs: UInt64 = 0, isDirty: Bool? = true) {
    folios.beginBatch(syncs: syncs)
    folios.add(offset: 3 * folio + UInt64(blocks.lowerBound * 4096), count: blocks.count * 4096) { _ in isDirty }
  }

  @Test func aFolioIsWrittenThroughMmapOnlyWhileAtLeastHalfOfItsBlocksAreDirty() {
    var folios = DirtyFolios(canConfirm: true)
    // The same blocks again make nothing dirty.
    for _ in 0..<4 { write(0..<255, &folios) }
    #expect(!folios.allowsStores(3) && folios.dirtiedBytes == 255 * 4096)
    write(255..<256, &folios)
    #expect(folios.allowsStores(3))
    folios.fill(3)
    #expect(folios.dirtiedBytes == folio)
    write(0..<1, &folios, isDirty: false)
    #expect(!folios.allowsStores(3) && folios.dirtiedBytes == folio + 4096)
    write(0..<256, &folios)
    #expect(folios.allowsStores(3))
    write(0..<1, &folios, syncs: 1)
    #expect(!folios.allowsStores(3))
  }

  @Test func aFolioUsesMmapWritesAfter512PwritesToOneBlockAndRevertsToPwriteAfterWriteback() {
    var folios = DirtyFolios(canConfirm: true)
    for _ in 0..<512 {
      write(0..<1, &folios)
      #expect(!folios.allowsStores(3))
      folios.noteCall(3)
    }
    #expect(folios.allowsStores(3))
    write(0..<1, &folios, isDirty: false)
    #expect(!folios.allowsStores(3))
  }

  /// Makes enough blocks of other folios dirty to pay for `count` deposits.
  private func earn(deposits count: Int, _ folios: inout DirtyFolios) {
    folios.beginBatch(syncs: 0)
    folios.add(offset: 10 * folio, count: count * 16 * Int(folio)) { _ in true }
  }

  /// Writes 32 blocks of a clean folio 3 by calls, and stores into it early if that is allowed.
  private func startsEarly(_ folios: inout DirtyFolios, freeBlocks: Int = 480) -> Bool {
    folios.expected[0] = RegionRest(offset: 3 * folio, bytes: freeBlocks * 4096)
    write(0..<32, &folios, isDirty: false)
    for _ in 0..<32 {
      #expect(!folios.allowsEarlyStores(3))
      folios.noteCall(3)
    }
    guard folios.allowsEarlyStores(3) else { return false }
    folios.noteStore(3)
    return folios.allowsStores(3)
  }

  @Test func storesBeginEarlyOnlyInAFolioThatCanBecomeHalfDirty() {
    var folios = DirtyFolios(canConfirm: true)
    earn(deposits: 1, &folios)
    let found = [223, 224].map { startsEarly(&folios, freeBlocks: $0) }
    #expect(found == [false, true])
  }

  @Test func earlyStoresStopOnceTheyHaveWastedASixteenthOfTheDirtyBlocks() {
    var folios = DirtyFolios(canConfirm: true)
    earn(deposits: 2, &folios)
    // A folio that becomes half dirty returns its deposit.
    for _ in 0..<5 {
      let hasStarted = startsEarly(&folios)
      #expect(hasStarted)
      write(32..<256, &folios)
    }
    let found = (0..<3).map { _ in startsEarly(&folios) }
    #expect(found == [true, true, false])
  }

  @Test func aCheckpointThatSyncsOnlyItsMetaPageLeavesNewerFoliosOpenToStores() {
    var folios = DirtyFolios(canConfirm: true)
    write(0..<256, &folios)
    folios.beginBatch(syncs: 0, metaSyncs: 1)
    folios.add(offset: 3 * folio, count: 4096) { _ in true }
    #expect(folios.allowsStores(3))
  }

  @Test func aFolioThatIsOnlyAFifthDirtyDoesNotSwitchToMmapWritesAfterAThousandPwrites() {
    var folios = DirtyFolios(canConfirm: true)
    write(0..<100, &folios)
    for _ in 0..<1_000 { folios.noteCall(3) }
    #expect(!folios.allowsStores(3))
  }

  @Test func withoutCachestatAFolioIsWrittenThroughMmapOnlyIfOneCommitDirtiesAtLeastHalfOfIt() {
    var folios = DirtyFolios(canConfirm: true)
    write(0..<300, &folios)
    #expect(folios.allowsStores(3))
    write(300..<301, &folios, isDirty: nil)
    #expect(!folios.allowsStores(3))
    write(0..<256, &folios)
    #expect(folios.allowsStores(3))
  }

  /// A store would make the disk write 2 MiB for each page.
  @Test(.needsExt4, .needsCachestat) func smallWritesAvoidMmapAfterAnotherDescriptorsFdatasyncHasCleanedTheirFolio()
    throws
  {
    try withStore { store in
      try store.grow(to: 4 * folio)
      let other = open("/proc/self/fd/\(store.descriptor)", O_RDONLY)
      defer { close(other) }
      let half = [UInt8](repeating: 7, count: Int(folio) / 2)
      try half.withUnsafeBytes { half in
        try store.publish([PageRun(offset: 0, bytes: half)])
        for page in 0..<20 {
          #expect(fdatasync(other) == 0)
          let run = PageRun(offset: UInt64(page * pageSize), bytes: .init(rebasing: half[..<pageSize]))
          try store.publish([run])
        }
      }
      #expect(store.storedBytes == 0)
    }
  }

  @Test(.needsExt4, .needsCachestat) func msyncOfAFileRangeLeavesThatRangeCleanInThePageCache() throws {
    try withStore { store in
      try store.grow(to: 2 * folio)
      try [UInt8](repeating: 7, count: 2 * Int(folio)).withUnsafeBytes {
        try store.write([PageRun(offset: 0, bytes: $0)])
      }
      try store.sync(range: folio..<2 * folio)
      #expect(
        nt_has_dirty(store.descriptor, Int(folio), 1) == 0 && nt_has_dirty(store.descriptor, Int(2 * folio - 1), 1) == 0
      )
    }
  }

  @Test(.needsExt4) func newSpaceIsPaddedToHugePagesOnlyWhileItFitsInMemory() throws {
    try withStore(fitting: 3 << 20) { store in
      try store.grow(to: 4 * folio)
      let seekHole: Int32 = 4
      try [UInt8](repeating: 7, count: pageSize).withUnsafeBytes { page in
        try store.publish([PageRun(offset: folio, bytes: page)])
        #expect(lseek(store.descriptor, 0, seekHole) == 2 * folio)
        try store.publish([PageRun(offset: 3 * folio, bytes: page)])
        #expect(lseek(store.descriptor, 0, seekHole) == 3 * folio + 64 << 10)
      }
    }
  }

  /// Random runs of random lengths, syncs and growth, against the same bytes in memory.
  @Test(arguments: seeds(4), [nil, 5 << 20] as [UInt64?])
  func writtenPagesReadBackIdenticallyFromTheMappingAndTheFile(seed: UInt64, fitting: UInt64?) throws {
    var rng = SeededGenerator(seed)
    try withStore(fitting: fitting) { store in
      var model = [UInt8](repeating: 0, count: 4 << 20)
      try store.grow(to: UInt64(model.count))
      var bytes = [UInt8](repeating: 0, count: 64 * pageSize)
      for round in 0..<600 {
        if rng.below(100) == 0 { try store.sync() }
        if rng.below(100) == 0, model.count < 24 << 20 {
          model += [UInt8](repeating: 0, count: 2 << 20)
          try store.grow(to: UInt64(model.count))
        }
        for i in 0..<bytes.count / 8 {
          bytes.withUnsafeMutableBytes { $0.storeBytes(of: rng.next(), toByteOffset: 8 * i, as: UInt64.self) }
        }
        try bytes.withUnsafeBytes { source in
          let runs = randomRuns(&rng, in: model.count, from: source)
          for run in runs {
            model.replaceSubrange(Int(run.offset)..<Int(run.offset) + run.bytes.count, with: run.bytes)
          }
          try rng.below(4) == 0 ? store.write(runs) : store.publish(runs)
        }
        if round % 20 == 0 {
          let same = model.withUnsafeBytes { memcmp($0.baseAddress!, store.base, model.count) == 0 }
          #expect(same, "seed \(seed) round \(round)")
        }
      }
      if store.fileSystem == .ext4, nt_has_dirty(store.descriptor, 0, 1) >= 0 {
        #expect(store.storedBytes > 0, "seed \(seed): the mapping was never used")
      }
      // Stores through the mapping must reach the file, not only this process's view of it.
      let path = "/proc/self/fd/\(store.descriptor)"
      let whole = try Data(contentsOf: URL(fileURLWithPath: path))
      #expect(whole == Data(model), "seed \(seed)")
    }
  }

  @Test(.needsExt4) func sparseWritesToPageCacheFoliosDoNotGoThroughMmap() throws {
    try withStore { store in
      try store.grow(to: 64 << 20)
      let page = [UInt8](repeating: 7, count: pageSize)
      try page.withUnsafeBytes { bytes in
        for i in 0..<32 { try store.publish([PageRun(offset: UInt64(i) * folio, bytes: bytes)]) }
        try store.sync()
        let before = store.storedBytes
        for i in 0..<32 {
          for k in 1..<64 {
            try store.publish([PageRun(offset: UInt64(i) * folio + UInt64(k * pageSize), bytes: bytes)])
          }
        }
        #expect(store.storedBytes == before)
      }
    }
  }

  /// Ascending runs that do not overlap, some side by side.
  private func randomRuns(_ rng: inout SeededGenerator, in size: Int, from source: UnsafeRawBufferPointer) -> [PageRun]
  {
    var runs: [PageRun] = []
    var page = rng.below(size / pageSize)
    // Mostly in a few folios, so that some of them become dense.
    if rng.below(2) == 0 { page %= 512 }
    for _ in 0...rng.below(40) {
      let pages = 1 + rng.below(rng.below(8) == 0 ? 60 : 3)
      guard (page + pages) * pageSize <= size else { break }
      let start = rng.below(source.count / pageSize - pages + 1) * pageSize
      runs.append(
        PageRun(
          offset: UInt64(page * pageSize),
          bytes: UnsafeRawBufferPointer(rebasing: source[start..<start + pages * pageSize])))
      page += pages + (rng.below(2) == 0 ? 0 : rng.below(9))
    }
    return runs
  }

  /// The memory limit is the smallest limit of the process's cgroup and its ancestors, in cgroup v1 and v2.
  @Test func theProcessMemoryLimitIsTheSmallestLimitOfItsCgroupAndThatCgroupsAncestors() {
    func smallest(_ groups: String, _ files: [String: UInt64]) -> UInt64? {
      MemoryLimit.smallest(of: ControlGroup.all(of: "memory", in: groups)) { files[$0] }
    }
    #expect(smallest("0::/a/b\n", ["/sys/fs/cgroup/a/b/memory.max": 700]) == 700)
    #expect(smallest("0::/a/b\n", ["/sys/fs/cgroup/a/memory.max": 500, "/sys/fs/cgroup/a/b/memory.max": 700]) == 500)
    #expect(smallest("0::/\n", ["/sys/fs/cgroup/memory.max": 300]) == 300)
    #expect(smallest("0::/a\n", [:]) == nil)
    #expect(smallest("0::/a\n", ["/sys/fs/cgroup/a/memory.max": 700, "/sys/fs/cgroup/a/memory.high": 400]) == 400)
    #expect(smallest("0::/a\n", ["/sys/fs/cgroup/a/memory.max": 700, "/sys/fs/cgroup/a/memory.high": 900]) == 700)
    #expect(smallest("0::/a/b\n", ["/sys/fs/cgroup/a/memory.high": 200]) == 200)
    let old = "12:cpu,cpuacct:/x\n4:memory:/c\n1:name=systemd:/y\n0::/z\n"
    #expect(smallest(old, ["/sys/fs/cgroup/memory/c/memory.limit_in_bytes": 900]) == 900)
    #expect(smallest(old, ["/sys/fs/cgroup/memory/x/memory.limit_in_bytes": 1]) == nil)
    #expect(smallest("garbage\n\n0:memory\n", ["/sys/fs/cgroup/memory.max": 5]) == nil)
    #expect(MemoryLimit.bytes > 1 << 20)
  }

  @Test func theMemoryIsFullIfTheCgroupOrAnAncestorIsNearItsLimit() {
    func isFull(_ groups: String, _ files: [String: UInt64]) -> Bool {
      MemoryLimit.isFull(ControlGroup.all(of: "memory", in: groups)) {
        files[String($0.dropFirst("/sys/fs/cgroup/".count))]
      }
    }
    #expect(isFull("0::/a/b\n", ["a/memory.max": 1_000, "a/memory.current": 990, "a/b/memory.current": 10]))
    #expect(!isFull("0::/a/b\n", ["a/b/memory.max": 1_000, "a/memory.current": 990, "a/b/memory.current": 900]))
    #expect(isFull("4:memory:/c\n", ["memory/c/memory.limit_in_bytes": 1_000, "memory/c/memory.usage_in_bytes": 960]))
  }
}
