// Compares per-tree statistics with the stored entries, and tests the human-readable page dumps.

import Testing

@testable import NeedletailBackend
@testable import NeedletailSimulator

struct TreeStatisticsTests {
  private typealias Model = [String: [[UInt8]: Int]]

  private func database(_ random: inout SeededGenerator) throws -> (Database, SimulatedPageStore, Model) {
    let store = SimulatedPageStore()
    let database = try Database(store: store, path: "figures", options: options(pageSize: 512))
    var model: Model = ["empty": [:], "some": [:], "large": [:]]
    try database.write { batch in
      for name in ["empty", "some", "large"] { _ = try batch.openTree(name) }
      for i in 0..<800 {
        let name = i % 3 == 0 ? "large" : "some"
        let key = Array("key\(random.below(1000))".utf8)
        let length = name == "large" ? random.below(3000) : random.below(60)
        try batch.put(try batch.openTree(name), key, [UInt8](repeating: 1, count: length))
        model[name]?[key] = length
      }
    }
    return (database, store, model)
  }

  @Test(arguments: seeds(5)) func treeStatisticsMatchTheStoredEntries(seed: UInt64) throws {
    var random = SeededGenerator(seed)
    let (database, _, model) = try database(&random)
    defer { database.close() }
    let report = try database.check()
    let figures = try database.treeStatistics()
    #expect(figures.map(\.name) == ["empty", "some", "large"])
    for (tree, checked) in zip(figures, report.trees) {
      let pairs = model[tree.name] ?? [:]
      #expect(tree.entries == UInt64(pairs.count))
      #expect(tree.keyBytes == UInt64(pairs.keys.reduce(0) { $0 + $1.count }))
      #expect(tree.valueBytes == UInt64(pairs.values.reduce(0, +)))
      #expect(tree.levels == checked.levels)
      #expect(tree.leafPages == checked.leafPages)
      #expect(tree.branchPages == checked.branchPages)
      #expect(tree.overflowPages == checked.overflowPages)
      #expect(tree.leafBytes + tree.branchBytes == checked.usedBytes)
    }
    #expect(figures[2].overflowValues > 100)
    #expect(figures[1].overflowValues == 0)
    #expect(figures[0].pages == 0)
    #expect(figures.reduce(0) { $0 + $1.pages } * 512 == database.statistics.liveBytes)
  }

  /// Trees that share pages have separate statistics, and each page counts once.
  @Test(arguments: seeds(5)) func treesThatSharePagesReportTheirOwnEntryAndByteCountsAndEachPageCountsOnce(seed: UInt64)
    throws
  {
    var random = SeededGenerator(seed)
    let store = SimulatedPageStore()
    let database = try Database(store: store, path: "figures", options: options(pageSize: 512))
    defer { database.close() }
    var model: Model = [:]
    let names = (0..<80).map { i in String(repeating: "n", count: i % 20 == 0 ? 700 : 3) + "\(i)" }
    try database.update(.published) { update in
      for name in names {
        let tree = try update.tree(name)
        model[name] = [:]
        for _ in 0..<random.below(60) {
          let key = [UInt8](repeating: 7, count: 1 + random.below(10) * random.below(100))
          let length = random.below(10) * random.below(200)
          try update.put(key.span.bytes, [UInt8](repeating: 1, count: length).span.bytes, in: tree)
          model[name]?[key] = length
        }
      }
      for name in names.suffix(3) {
        try update.dropTree(name)
        model[name] = nil
      }
    }
    let figures = try database.treeStatistics()
    var reader = try database.reader()
    #expect(try figures.map(\.name) == reader.read { try $0.treeNames() })
    for tree in figures {
      let pairs = model[tree.name] ?? [:]
      #expect(tree.entries == UInt64(pairs.count), "seed \(seed), \(tree.name)")
      #expect(tree.keyBytes == UInt64(pairs.keys.reduce(0) { $0 + $1.count }), "seed \(seed), \(tree.name)")
      #expect(tree.valueBytes == UInt64(pairs.values.reduce(0, +)), "seed \(seed), \(tree.name)")
      #expect((tree.levels > 0) == !pairs.isEmpty)
    }
    #expect(figures.reduce(0) { $0 + $1.pages } * 512 == database.statistics.liveBytes)
  }

  private func text(_ store: SimulatedPageStore, _ page: Int) -> String {
    PageDump.text(UnsafeRawBufferPointer(start: store.base + page * 512, count: 512), number: UInt64(page))
  }

  /// The dump shows every page of an intact file as valid and with its kind. Keys and values are readable.
  @Test func aPageDumpOfAnIntactFileShowsPageTypesKeysAndValuesAndReportsNoDamage() throws {
    var random = SeededGenerator(1)
    let (database, store, _) = try database(&random)
    try database.put("text", Array("greeting".utf8), Array("hello \"you\"\n".utf8))
    try database.checkpoint()
    defer { database.close() }
    var kinds: Set<String> = []
    var found = ""
    for page in FileLayout.metaPages(pageSize: 512)..<Int(store.size / 512) {
      let type = PageHeader(store.base + page * 512).type
      guard type != 0, PageHeader(store.base + page * 512).id == PageID(page) else { continue }
      let text = text(store, page)
      #expect(!text.contains("WRONG") && !text.contains("DAMAGED"), "\(text)")
      kinds.insert(String(text.split(separator: " ")[2]))
      if text.contains("greeting") { found = text }
    }
    #expect(kinds == ["leaf", "branch", "bitmap"])
    #expect(found.contains(#""greeting" = "hello \"you\"\x0a""#))
    let meta = MetaDump.text(
      UnsafeRawBufferPointer(start: store.base, count: 4096), name: "meta", fileBytes: store.size)
    #expect(meta.contains("checkpoint") && meta.contains("\"some\""))
  }

  /// Randomly corrupted pages are dumped without a trap, whether or not the checksum matches.
  @Test(arguments: seeds(6)) func aPageDumpReportsCorruptionWithoutTrapping(seed: UInt64) throws {
    var random = SeededGenerator(seed)
    let (database, store, _) = try database(&random)
    defer { database.close() }
    var bytes = [UInt8](repeating: 0, count: 512)
    var said = 0
    for _ in 0..<1000 {
      let page = random.below(Int(store.size / 512))
      for i in bytes.indices { bytes[i] = (store.base + page * 512).byte(i) }
      for _ in 0..<(1 + random.below(8)) {
        bytes[random.below(3) == 0 ? random.below(512) : 16 + random.below(48)] = UInt8(random.below(256))
      }
      let text = bytes.withUnsafeBytes {
        PageDump.text($0, number: UInt64(page), isHex: random.below(2) == 0, showsAll: random.below(2) == 0)
      }
      if text.contains("WRONG") || text.contains("DAMAGED") || text.contains("no valid header") { said += 1 }
    }
    #expect(said > 600, "seed \(seed)")
  }
}

extension Database {
  fileprivate func put(_ tree: String, _ key: [UInt8], _ value: [UInt8]) throws {
    try write { try $0.put(try $0.openTree(tree), key, value) }
  }
}
