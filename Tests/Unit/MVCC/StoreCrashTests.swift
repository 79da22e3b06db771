// A crash at every disk operation of a store in format 1, of raising its format, and of format 2.
import NeedletailBackend
import NeedletailSystem
import NeedletailMVCC
import NeedletailSimulator
import Testing

@Suite struct StoreCrashTests {
  private func open(_ disk: SimulatedPageStore) throws -> Database {
    var options = DatabaseOptions()
    (options.readersMax, options.savesAtClose, options.batchBytes) = (4, false, 32 << 10)
    let database = try Database(store: disk, path: "simulated", options: options)
    database.useRegions(of: 4)
    return database
  }

  /// Checks the whole store, and returns its applied index and its hash.
  private func state(_ database: Database) throws -> (index: UInt64, hash: UInt32?) {
    try database.requireIntact()
    let (store, reader) = (try Store.open(database, identity: Fixture.identity), try database.makeReader())
    defer { reader.free() }
    let view = reader.pin()
    return (view.word(StoreWord.appliedIndex), try store.hashAll(view)?.hash)
  }

  private func change(_ writer: StoreWriter, _ batch: WriteBatch, _ random: inout SeededGenerator) throws {
    var out = OutBuffer()
    defer { out.free() }
    let key = UInt8(random.below(10))
    switch random.below(10) {
    case 0: try Fixture.delete([key], [], false)(writer, batch, &out)
    case 1: try Fixture.delete([key], [key + 4], false)(writer, batch, &out)
    case 2: try writer.followCompaction(batch, to: writer.revision)
    default: try Fixture.put([key], random.bytes(random.below(9000)), 0, false, false, false)(writer, batch, &out)
    }
    try batch.spillIfNeeded()
  }

  @Test(arguments: seeds(2)) func everyCrashImageIsAnIntactCheckpointInBothFormats(seed: UInt64) throws {
    var (random, cuts) = (SeededGenerator(seed), SeededGenerator(~seed))
    let disk = SimulatedPageStore()
    let database = try open(disk)
    var writer = StoreWriter(try Store.open(database, identity: Fixture.identity))
    try database.checkpoint()
    var (legal, images, formats) = ([try state(database)], [SimulatedPageStore](), Set<UInt64>())
    disk.poisonsReleased = true
    disk.observer = { [unowned disk] _ in
      images += [disk.processCrash(), disk.powerCut(cuts.pick(SimulatedPageStore.Survival.allCases), using: &cuts)]
    }
    for index in UInt64(1)...40 {
      if index == 9 {
        // The state is that of the last checkpoint.
        try Store.open(database, identity: Fixture.identity).lowerFormat()
        try database.checkpoint()
        let operations = disk.operations
        writer = StoreWriter(try Store.open(database, identity: Fixture.identity))
        try database.checkpoint()
        #expect(disk.operations == operations, "a start on a full disk must need no write")
      }
      try database.write { batch in
        try writer.begin(batch)
        for _ in 0...random.below(6) { try change(writer, batch, &random) }
        writer.finish(batch, appliedIndex: index, appliedTerm: 1)
      }
      _ = try database.write { try writer.removeCompacted($0, rowsMax: 6) }
      if case let now = try state(database), index % 8 == 0 {
        legal.append(now)
        try database.checkpoint()
      }
      for image in exchange(&images, with: []) {
        let recovered = try open(image)
        defer { recovered.close() }
        let found = try state(recovered)
        try #require(legal.contains { $0 == found }, "seed \(seed), step \(index)")
        formats.insert(recovered.durableWords[StoreWord.format])
      }
      legal = legal.suffix(1)
    }
    #expect(formats == [1, 2] && disk.violations.isEmpty)
  }
}
