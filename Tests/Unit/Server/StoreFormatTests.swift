// Stores that take different paths to the same content: guarded and general transactions, and snapshots of both store formats.
import NeedletailBackend
import NeedletailSystem
import NeedletailClient
import NeedletailMVCC
import NeedletailMember
import NeedletailSnapshot
import TestSupport
import Testing

private final class Twin {
  let directory: TemporaryDirectory
  let database: Database
  let store: Store
  let writer: StoreWriter

  init(responseLimit: Int = 1 << 30) throws {
    directory = try TemporaryDirectory()
    database = try Database.open(directory.file("db"))
    let identity = StoreIdentity(clusterID: 1, memberID: 2)
    store = try Store.open(database, identity: identity, responseLimit: responseLimit)
    writer = StoreWriter(store)
  }

  deinit { database.close() }

  /// The response or the error, and the counts for the metrics.
  @discardableResult func apply(_ tag: CommandTag, _ request: Bytes, rules: UInt8 = 3) throws -> Bytes {
    var out = OutBuffer()
    defer { out.free() }
    try database.write { batch in
      try writer.begin(batch)
      do {
        try ([rules, tag.rawValue] + request).withUnsafeBytes {
          try Command($0).apply(writer, batch, term: 1, into: &out)
        }
      } catch let error as MVCCError where !error.isFatal {
        out.append(error.message)
      }
      writer.finish(batch, appliedIndex: batch.word(StoreWord.appliedIndex) + 1, appliedTerm: 1)
    }
    return Bytes(out.bytes) + "\(writer.counts) \(writer.takeGrowth())".utf8
  }

  /// Every stored entry.
  func entries() throws -> [Bytes] {
    try database.backup(to: directory.file("plain"))
    return try Self.entries(of: directory.file("plain"))
  }

  static func entries(of snapshot: String) throws -> [Bytes] {
    var entries: [Bytes] = []
    let reader = try SnapshotReader(snapshot)
    while try reader.next({ if $0 < 5 { entries += [Bytes($1), Bytes($2)] } }) {}
    return entries
  }
}

@Suite struct StoreFormatTests {
  private func guarded(_ random: inout SeededGenerator, revision: Int64) -> Bytes {
    let key = Bytes(repeating: 1, count: random.pick([1, 2, 200, 987, 988, 1500]))
    let (number, value) = (
      random.pick([0, 1, 2, revision, max(0, revision - 2)]),
      Bytes(repeating: 2, count: random.pick([0, 9, 3000, 20_000]))
    )
    let target: Compare.Target = random.pick([
      .version(number), .createRevision(number), .modRevision(number), .lease(number), .value(Bytes(value.prefix(9))),
    ])
    var (put, deletion) = (PutRequest(key: key, value: value), DeleteRangeRequest(.key(key)))
    (put.lease, put.prevKV, deletion.prevKV) = (random.pick([0, 0, 1, 2]), random.chance(30), random.chance(30))
    return TxnRequest(
      if: [Compare(.key(key), random.pick([.equal, .notEqual, .less, .greater]), target)],
      then: [random.chance(75) ? .put(put) : .deleteRange(deletion)],
      else: random.chance(70) ? [.range(RangeRequest(.key(key)))] : []
    ).encoded()
  }

  @Test(arguments: [1 << 30, 3_100], seeds(2))
  func guardedWritesHaveTheEffectsAndResponsesOfGeneralTransactions(limit: Int, seed: UInt64) throws {
    let (fast, general) = (try Twin(responseLimit: limit), try Twin(responseLimit: limit))
    var random = SeededGenerator(seed)
    for twin in [fast, general] { try twin.apply(.leaseGrant, LeaseGrantRequest(ttl: 9, id: 1).encoded()) }
    for step in 0..<2_000 {
      var request = guarded(&random, revision: Int64(fast.writer.revision))
      try #require(request.withUnsafeBytes { GuardedWrite($0) != nil })
      // Whatever the fast parser still accepts must be valid, and mean the same to the general one.
      if random.chance(40) { request[random.below(min(request.count, 40))] ^= 1 << random.below(8) }
      guard request.withUnsafeBytes({ GuardedWrite($0) != nil }) else { continue }
      try request.withUnsafeBytes {
        try Transaction(parsing: $0).validate(operationsMax: 1, keyLimit: fast.store.keyLimit)
      }
      let (withUnknownField, rules) = (request + [15 << 3, 0], UInt8(1 + random.below(3)))
      try #require(withUnknownField.withUnsafeBytes { GuardedWrite($0) == nil })
      let responses = (
        try fast.apply(.txn, request, rules: rules), try general.apply(.txn, withUnknownField, rules: rules)
      )
      try #require(responses.0 == responses.1, "seed \(seed), step \(step)")
    }
    #expect(try fast.entries().elementsEqual(general.entries()) && fast.writer.revision > 200)
  }

  @Test func aSnapshotOfEitherFormatInstallsAsTheRowsThatTheMemberWouldHaveWritten() throws {
    let links = try Twin()
    var random = SeededGenerator(1)
    for _ in 0..<2_500 { try links.apply(.txn, guarded(&random, revision: Int64(links.writer.revision))) }
    let (converted, plain) = (links.directory.file("converted"), links.directory.file("raw"))
    #expect(
      try links.database.entries().backup(to: converted, prepare: StoreFields.prepare).words[StoreWord.format] == 1)
    #expect(try links.database.backup(to: plain).words[StoreWord.format] == 2)
    #expect(try !Twin.entries(of: converted).elementsEqual(links.entries()))
    for file in [converted, plain] {
      let member = try Twin()
      try Applier(member.store).install(try StoreCopy(file: file) { true })
      #expect(try member.entries().elementsEqual(links.entries()))
      #expect(try member.database.write { $0.word(StoreWord.format) } == 2)
    }
    try links.database.write { $0.setWord(StoreWord.format, 1) }
    #expect(try StoreValidator.problem(of: links.database.entries())?.contains("in store format 1") == true)
  }

  @Test func aConvertedSnapshotResumesInsideALink() throws {
    let twin = try Twin()
    for i in UInt8(0)..<40 {
      try twin.apply(.put, PutRequest(key: [i % 3], value: Bytes(repeating: i, count: 100_000)).encoded())
    }
    try withExtendedLifetime(twin) { () throws in
      let stream = try SnapshotStream(twin.database, prepare: StoreFields.prepare)
      var pieces: [(offset: UInt64, bytes: Bytes)] = []
      while case let offset = stream.position, let piece = try stream.next() { pieces.append((offset, Bytes(piece))) }
      #expect(pieces.count >= 6)
      for (offset, bytes) in pieces.reversed() {
        try stream.seek(to: offset)
        #expect(try stream.next().map(Bytes.init) == bytes)
      }
    }
  }
}
