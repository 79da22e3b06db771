// The scrub finds and names every corrupt byte of a page in use. It reports nothing else, even during concurrent
// writes.

import Foundation
import Synchronization
import TestSupport
import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct ScrubTests {
  /// Runs a whole pass. Returns the number of pages checked and the corruption found.
  private func pass(_ scrubber: Scrubber) -> (pages: UInt64, damage: [Scrubber.Damage]) {
    var pages: UInt64 = 0
    var damage: [Scrubber.Damage] = []
    while true {
      let step = scrubber.next()
      pages += step.pages
      damage += step.damage
      if step.endsPass { return (pages, damage) }
    }
  }

  private func fill(_ database: Database, _ random: inout SeededGenerator, entries: Int, large: Int) throws {
    try database.write { batch in
      _ = try batch.openTree("empty")
      for i in 0..<entries {
        let tree = try batch.openTree(i % 4 == 0 ? "large" : i % 4 == 1 ? "few" : "many")
        let key = Array((i % 4 == 1 ? "k\(random.below(20))" : "key\(random.below(4 * entries))").utf8)
        let length = i % 4 == 0 ? random.below(large) : random.below(80)
        try batch.put(tree, key, [UInt8](repeating: UInt8(random.below(256)), count: length))
      }
    }
    try database.checkpoint()
  }

  /// Without a free file descriptor, the scrubber throws. A later scrub works.
  @Test func creatingAScrubberThrowsAtTheFileDescriptorLimitAndSucceedsAfterwards() throws {
    let directory = try TemporaryDirectory()
    let database = try Database.open(directory.file("db"), options(pageSize: 4096))
    defer { database.close() }
    var limit = rlimit()
    let resource = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
    #expect(getrlimit(resource, &limit) == 0)
    for _ in 0..<20 {
      var none = limit
      none.rlim_cur = 0
      setrlimit(resource, &none)
      let rejected = Result { try Scrubber(database) }
      setrlimit(resource, &limit)
      #expect(throws: DatabaseError.self) { _ = try rejected.get() }
    }
    #expect(pass(try Scrubber(database)).damage == [])
  }

  @Test(arguments: seeds(4)) func aScrubOfAnIntactFileReportsNoCorruption(seed: UInt64) throws {
    var random = SeededGenerator(seed)
    let store = SimulatedPageStore()
    let database = try Database(store: store, path: "sound", options: options(pageSize: seed % 2 == 0 ? 4096 : 512))
    defer { database.close() }
    let scrubber = try Scrubber(database)
    scrubber.groupsMax = 2
    // Both meta pages, and a bitmap page of each.
    let empty = pass(scrubber)
    #expect(empty == (4, []) || empty.pages > 4 && database.pageSize == 512 && empty.damage == [])
    try fill(database, &random, entries: 4000, large: 2000)
    for _ in 0..<3 {
      let (pages, damage) = pass(scrubber)
      #expect(damage == [], "seed \(seed)")
      // Each page at least once, and a few branches and the meta pages again for each step.
      let groupBytes = database.pageSize * FileLayout.groupPages(pageSize: database.pageSize)
      let groups = store.size / UInt64(groupBytes) + 1
      let used = database.statistics.liveBytes / UInt64(database.pageSize) + 2 * groups + 2
      #expect(pages >= used && pages < used * 3 / 2, "\(pages) of \(used)")
    }
  }

  /// Corrupts one byte in each page in use, one page at a time.
  @Test(arguments: seeds(2)) func aScrubDetectsCorruptionInEveryLivePage(seed: UInt64) throws {
    var random = SeededGenerator(seed)
    let store = SimulatedPageStore()
    let database = try Database(store: store, path: "damaged", options: options(pageSize: 512))
    defer { database.close() }
    try fill(database, &random, entries: 300, large: 1500)
    let scrubber = try Scrubber(database)
    var inRuns: [Int: Int] = [:]
    for run in try PageMap(store).runs {
      for i in 0..<run.pages(shift: 9) { inRuns[Int(run.first) + i] = Int(run.first) }
    }
    let live = database.withWriter { (0..<$0.published.pages).filter($0.published.isLive) }
    #expect(live.count > 100)
    for page in live {
      // The last page of a run has bytes that belong to nothing.
      let at = page * 512 + (inRuns[page] != nil ? 0 : random.below(400))
      let byte = (store.base + at).byte(0)
      store.damage([byte ^ UInt8(1 + random.below(255))], at: at)
      let found = Set(pass(scrubber).damage.map(\.page))
      #expect(found == [UInt32(inRuns[page] ?? page)], "seed \(seed) page \(page) byte \(at % 512)")
      store.damage([byte], at: at)
    }
    #expect(pass(scrubber).damage == [])
  }

  /// Flips a bit in each page that no tree reaches: both meta pages and the bitmap pages of both areas. Only the scrub
  /// reads those of the older checkpoint, so the check stays clean.
  @Test(arguments: [512, 4096, 65536]) func aScrubDetectsCorruptMetaAndBitmapPages(pageSize: Int) throws {
    var random = SeededGenerator(UInt64(pageSize))
    let store = SimulatedPageStore(capacity: 32 << 20)
    let database = try Database(store: store, path: "care", options: options(pageSize: pageSize))
    defer { database.close() }
    try fill(database, &random, entries: 600, large: pageSize == 512 ? 120_000 : 1500)
    try fill(database, &random, entries: 20, large: 100)
    let scrubber = try Scrubber(database)
    scrubber.groupsMax = 3
    let stride = FileLayout.metaStride(pageSize: pageSize)
    let groups = (Int(store.size) / pageSize - 1) / FileLayout.groupPages(pageSize: pageSize) + 1
    #expect(groups > 3 || pageSize > 512)
    var victims = [0, 1].map { (page: $0 * stride / pageSize, bytes: metaSize, place: "meta") }
    for group in 0..<groups {
      for area in [0, 1] {
        let page = FileLayout(pageSize: pageSize).bitmapPage(group: group, area: area)
        victims.append((page, pageSize, "bitmap"))
      }
    }
    for victim in victims {
      for _ in 0..<8 {
        let at = victim.page * pageSize + random.below(victim.bytes)
        let byte = (store.base + at).byte(0)
        store.damage([byte ^ UInt8(1 << random.below(8))], at: at)
        #expect(pass(scrubber).damage.allSatisfy { $0.page == victim.page && $0.place == victim.place })
        #expect(!pass(scrubber).damage.isEmpty, "\(victim.place) page \(victim.page), byte \(at % pageSize)")
        #expect(try database.check().isClean)
        store.damage([byte], at: at)
      }
    }
    #expect(pass(scrubber).damage == [])
  }

  /// Everything that the scrub can compare with the disk now.
  private func deferred(_ scrubber: Scrubber) -> [Scrubber.Damage] {
    var damage: [Scrubber.Damage] = []
    while let step = scrubber.nextDeferred() { damage += step.damage }
    return damage
  }

  @Test func aScrubDefersUnsyncedPagesUntilAfterTheirCheckpoint() throws {
    var random = SeededGenerator(7)
    let store = SimulatedPageStore()
    let database = try Database(store: store, path: "deferred", options: options(pageSize: 512))
    defer { database.close() }
    try fill(database, &random, entries: 300, large: 1500)
    try database.write { try $0.put(try $0.openTree("many"), [1], [UInt8](repeating: 2, count: 3000)) }
    let scrubber = try Scrubber(database)
    #expect(pass(scrubber).damage == [] && deferred(scrubber) == [])
    #expect(scrubber.hasDeferred && store.readWritebacks == 0)
    try database.checkpoint()
    let tree = try #require(database.tree(named: "many"))
    let root = try database.withSnapshot { Int($0.snapshot.pointee.roots[Int(tree.raw)].page) }
    store.damageDisk([~(store.base + root * 512).byte(100)], at: root * 512 + 100)
    #expect(deferred(scrubber).map(\.page) == [UInt32(root)])
    #expect(!scrubber.hasDeferred && store.readWritebacks == 0)
  }

  /// A small database under steady writes has no synced region when the scrub looks.
  @Test func aScrubPostponesAFileRangeWithUnsyncedWritesForAtMostTwoCheckpoints() throws {
    var options = options(pageSize: 512)
    options.regionBytes = 2 << 20
    let database = try Database(store: SimulatedPageStore(), path: "busy", options: options)
    defer { database.close() }
    let scrubber = try Scrubber(database)
    for round: UInt8 in 0..<3 {
      try database.checkpoint()
      try database.write { try $0.put(try $0.openTree("t"), [1], [round]) }
      if round == 0 { #expect(pass(scrubber).damage == []) }
      #expect(deferred(scrubber) == [] && scrubber.hasDeferred == (round < 2))
    }
  }

  /// The meta page is intact, but is not the one that was written last.
  @Test func aScrubDetectsALostWriteOfAMetaPage() throws {
    var random = SeededGenerator(5)
    let store = SimulatedPageStore()
    let database = try Database(store: store, path: "lost", options: options(pageSize: 4096))
    defer { database.close() }
    let scrubber = try Scrubber(database)
    let old = [UInt8](UnsafeRawBufferPointer(start: store.base, count: metaSize))
    for _ in 0..<2 { try fill(database, &random, entries: 20, large: 100) }
    #expect(pass(scrubber).damage == [])
    store.damage(old, at: 0)
    let damage = pass(scrubber).damage
    #expect(damage == [Scrubber.Damage(page: 0, reason: .stale, place: "meta", error: nil)])
  }

  /// A writer frees, reuses and rewrites pages as fast as it can, with checkpoints. The scrub raises no false alarm.
  @Test(.tags(.long), arguments: seeds(2)) func aScrubDuringConcurrentWritesRaisesNoFalseAlarmAndLaterFindsAFlippedBit(
    seed: UInt64
  )
    throws
  {
    let directory = try TemporaryDirectory()
    let database = try Database.open(directory.file("db"), options(pageSize: seed % 2 == 0 ? 4096 : 512))
    let isOver = Atomic<Bool>(false)
    let batches = Atomic<Int>(0)
    let thread = Thread {
      var random = SeededGenerator(seed)
      while !isOver.load(ordering: .relaxed) {
        try? fill(database, &random, entries: 100, large: 6000)
        try? database.write { batch in
          let tree = try batch.openTree("many")
          for _ in 0..<300 { _ = try batch.delete(tree, Array("key\(random.below(400))".utf8)) }
        }
        batches.add(1, ordering: .relaxed)
      }
    }
    thread.start()
    let scrubber = try Scrubber(database)
    let deadline = Date().addingTimeInterval(Double(setting("NEEDLETAIL_SECONDS") ?? 4))
    var passes = 0
    while Date() < deadline || passes <= 3 || batches.load(ordering: .relaxed) <= 5 {
      let damage = pass(scrubber).damage + deferred(scrubber)
      #expect(damage == [], "seed \(seed)")
      if !damage.isEmpty { break }
      passes += 1
    }
    isOver.store(true, ordering: .relaxed)
    while !thread.isFinished { usleep(1000) }
    // The file is now corrupted from outside. The scrub detects that on disk, although it has read the page cache
    // before.
    let page = try database.withSnapshot { Int($0.snapshot.pointee.roots[1].page) }
    let file = open(directory.file("db"), O_RDWR)
    var byte: UInt8 = 0
    let at = off_t(page * database.pageSize + 100)
    pread(file, &byte, 1, at)
    byte ^= 0x40
    pwrite(file, &byte, 1, at)
    close(file)
    #expect(pass(scrubber).damage.map(\.page) == [UInt32(page)])
    database.close()
  }

  /// Only readers of old snapshots are reported, with the bytes that they hold.
  @Test func theListOfReadersThatBlockPageReuseIncludesOnlyReadersOfOutdatedSnapshots() throws {
    var random = SeededGenerator(1)
    let store = SimulatedPageStore()
    let database = try Database(store: store, path: "readers", options: options(pageSize: 512))
    defer { database.close() }
    try fill(database, &random, entries: 400, large: 100)
    let old = try database.makeReader()
    let new = try database.makeReader()
    let transaction = old.pin().transaction
    _ = new.pin()
    #expect(database.readersHoldingBack == [])
    try fill(database, &random, entries: 400, large: 100)
    new.unpin()
    _ = new.pin()
    let reports = database.readersHoldingBack
    #expect(reports.map(\.transaction) == [transaction])
    #expect(reports[0].heldBytes > 10_000)
    #expect(reports[0].heldBytes <= database.statistics.pendingBytes)
    old.unpin()
    #expect(database.readersHoldingBack == [])
    new.unpin()
    old.free()
    new.free()
  }
}
