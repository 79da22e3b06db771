// The estimate of a deletion's pages, against the pages that the deletion really takes.
import NeedletailBackend
import NeedletailMVCC
import Testing

extension Fixture {
  fileprivate func fit(_ ranges: [(Bytes, Bytes)], free: Int = 0, growth: Int, runs: [Int: Int] = [:]) throws
    -> DeletionFit
  {
    let arena = Arena()
    defer { withExtendedLifetime(arena) { _ = reader.unpin() } }
    let deletions = ranges.map { DeleteRangeCommand(key: arena.pin($0.0), rangeEnd: arena.pin($0.1)) }
    let space = DeletionSpace(DatabaseRoom(free: free, growth: growth)) { runs }
    return try store.fit(of: deletions, in: space, reader.pin()) { true }
  }

  fileprivate func pagesWritten(by body: () throws -> Void) rethrows -> Int {
    let before = database.statistics.bytesWritten
    try body()
    return Int(database.statistics.bytesWritten - before) / 4096
  }
}

@Suite struct DeletionFitTests {
  private static let all: (Bytes, Bytes) = ([0], [0])

  private func key(_ i: Int, length: Int = 50) -> Bytes {
    Bytes(repeating: 7, count: length - 2) + [UInt8(i >> 8), UInt8(i & 255)]
  }

  private func load(keyLength: Int = 50, sizes: ClosedRange<Int>, leases: Int = 0) throws
    -> Fixture
  {
    let fixture = try Fixture()
    var random = SeededGenerator(1)
    for id in 0..<leases { _ = try fixture.grant(Int64(id + 1), ttl: 9) }
    _ = try fixture.commit(
      (0..<2000).shuffled(using: &random).map { i in
        let value = Bytes(repeating: 1, count: .random(in: sizes, using: &random))
        return Fixture.put(key(i, length: keyLength), value, Int64(random.below(leases + 1)), false, false, false)
      })
    return fixture
  }

  @Test(
    arguments: [(50, 0...0), (50, 500...700), (50, 1380...1450), (50, 1700...9000), (600, 0...9), (1500, 0...3000)])
  func theEstimateCoversRangesAndRevocations(shape: (key: Int, sizes: ClosedRange<Int>)) throws {
    let fixture = try load(keyLength: shape.key, sizes: shape.sizes, leases: 3)
    let view = fixture.reader.pin()
    let space = DeletionSpace(DatabaseRoom(free: 0, growth: 1 << 30)) { [:] }
    let (bound, revocation) = (
      fixture.store.pagesToDeleteAll(view), try fixture.store.fit(ofRevoking: 2, in: space, view) { true }
    )
    fixture.reader.unpin()
    let revoked = try fixture.pagesWritten { _ = try fixture.revoke(2) }
    #expect(revoked <= (try #require(revocation.pages)) + DeletionSpace.reservePages / 2)
    #expect(try #require(revocation.pages) < 8 * revoked + DeletionSpace.reservePages)
    // The graveyard now has entries between the live keys.
    let estimate = try #require(try fixture.fit([Self.all], growth: 1 << 30).pages)
    let deleted = try fixture.pagesWritten { _ = try fixture.delete([0], [0]) }
    #expect(deleted <= estimate + DeletionSpace.reservePages / 2 && revoked + deleted <= bound)
    if shape.key == 50, shape.sizes.lowerBound > 0 { #expect(estimate < 3 * deleted) }
  }

  @Test(arguments: [false, true]) func theEstimateCoversLeavesThatHoldLongerKeys(areLeased: Bool) throws {
    let fixture = try Fixture()
    for i in 1...300 {
      let (parent, lease) = (key(i, length: 4), areLeased ? Int64(i) : 0)
      if areLeased { _ = try fixture.grant(lease, ttl: 9) }
      // Its neighbours in the tree of leases, or in the graveyard.
      let others = (0..<8).map { (areLeased ? [9] : []) + parent + Bytes(repeating: $0, count: 400) }
      _ = try fixture.commit(([parent] + others).map { Fixture.put($0, [], lease, false, false, false) })
      if !areLeased { _ = try fixture.delete(parent + [0], parent + [9]) }
    }
    let estimate = try #require(try fixture.fit([([7], [8])], growth: 1 << 30).pages)
    let deleted = try fixture.pagesWritten { _ = try fixture.delete([7], [8]) }
    #expect(deleted > 200 && deleted <= estimate)
  }

  @Test func theNamedPartFitsAndOverlappingRangesCountOnce() throws {
    let fixture = try load(sizes: 600...600)
    guard case .part(let keys, let end) = try fixture.fit([Self.all], growth: 200) else { throw WireError() }
    #expect(end == key(keys) && keys > 400)
    let part = try fixture.fit([([0], end)], growth: 200)
    #expect(part.pages != nil)
    #expect(try fixture.fit([(key(9), end), (key(3), []), ([0], key(99)), (key(5), key(2))], growth: 200) == part)
    #expect(try fixture.fit([Self.all], growth: 20) == .nothing)
    #expect(try fixture.fit([([9], [0]), ([1], [])], growth: 0) == .fits(pages: 0))
  }

  @Test func copiesOfLargeValuesNeedContiguousPagesAndLinksDoNot() throws {
    // This key is too long for a link.
    let (copies, links) = (try load(keyLength: 988, sizes: 5000...5000), try load(sizes: 5000...5000))
    #expect(try copies.fit([Self.all], free: 9000, growth: 0, runs: [1: 9000]) == .nothing)
    #expect(try copies.fit([Self.all], free: 9000, growth: 0, runs: [3: 3000]).pages != nil)
    #expect(try links.fit([Self.all], free: 300, growth: 0, runs: [1: 300]).pages != nil)
    let figures = copies.database.statistics
    let free = copies.database.freeRuns().reduce(0) { $0 + $1.key * $1.value }
    #expect(free * 4096 == Int(figures.reusableBytes + figures.pendingBytes))
  }
}
