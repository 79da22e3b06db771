// Deletions that exceed a batch's memory budget.
import NeedletailBackend
import NeedletailSystem
import NeedletailMVCC
import Testing

@Suite struct LargeDeletionTests {
  /// Edits the store as one commit does. Returns true if the batch ends within its memory budget.
  private func commit(_ fixture: Fixture, _ edit: (WriteBatch, inout OutBuffer) throws -> Void) throws -> Bool {
    var out = OutBuffer()
    defer { out.free() }
    return try fixture.database.write { batch in
      try fixture.writer.begin(batch)
      try edit(batch, &out)
      let hadTooMuch = try batch.spillIfNeeded()
      fixture.writer.finish(batch, appliedIndex: 1, appliedTerm: 7)
      return !hadTooMuch
    }
  }

  /// A range deletion and a lease revocation both spill to the file as they proceed.
  @Test(arguments: [false, true]) func aLargeDeleteRangeOrLeaseRevokeIsWithinTheDirtyPageLimitWhenItFinishes(
    byLease: Bool
  ) throws {
    let fixture = try Fixture(inParts: true)
    let writer = fixture.writer
    _ = try commit(fixture) { (batch, out) in
      try writer.grantLease(batch, 7, ttl: 60, term: 7, into: &out)
      for i in 1_000..<2_000 {
        let value = Bytes(repeating: 1, count: 100)
        let put = Fixture.put(Bytes("k\(i)".utf8), value, byLease ? 7 : 0, false, false, false)
        try put(writer, batch, &out)
      }
    }
    let delete = Fixture.delete([0], [0], false)
    let isBounded = try commit(fixture) { (batch, out) in
      if byLease { try writer.revokeLease(batch, 7, term: 7, into: &out) } else { try delete(writer, batch, &out) }
    }
    #expect(isBounded)
    #expect(try fixture.entries(fixture.store.current) == 0 && fixture.entries(fixture.store.graveyard) == 1_000)
    #expect(try fixture.entries(fixture.store.lease) == (byLease ? 0 : 1))
    #expect(try fixture.database.check().isClean)
  }
}
