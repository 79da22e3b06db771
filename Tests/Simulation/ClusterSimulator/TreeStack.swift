// The store of one process, with the engine on a simulated disk, and helpers to read it.

import NeedletailBackend
import NeedletailSystem
import NeedletailClient
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailSimulator
import NeedletailWAL

final class TreeStack {
  let database: Database
  let store: Store
  private let reader: ReaderHandle

  init(_ pages: SimulatedPageStore, _ file: IdentityFile) throws {
    var options = DatabaseOptions()
    (options.membarrier, options.readersMax, options.savesAtClose) = (false, 8, false)
    options.mustExist = file.parts.contains(.tree)
    guard pages.size > 0 || !options.mustExist else { throw RecoveryError.treeLost(path: "simulated") }
    let database: Database
    do { database = try Database(store: pages, path: "simulated", options: options) } catch {
      throw RecoveryError.database(error)
    }
    database.useRegions(of: 4)
    do {
      (store, reader) = (try Store.open(database, identity: file.store), try database.makeReader())
    } catch {
      database.close()
      throw error
    }
    self.database = database
  }

  /// A new disk with an empty store that `fill` changes.
  private static func pages(_ file: IdentityFile, _ fill: (Database) throws -> Void) throws -> SimulatedPageStore {
    var new = file
    new.parts = []
    let pages = SimulatedPageStore(capacity: 4 << 20)
    let tree = try TreeStack(pages, new)
    defer { tree.close() }
    try fill(tree.database)
    try tree.database.checkpoint()
    return pages.processCrash()
  }

  static func placeholder(_ file: IdentityFile) throws -> SimulatedPageStore {
    try pages(file) { try Rescue.mark($0, file) }
  }

  /// A new disk with the data of `image`, as after a restore. It omits the member table, which the first start creates.
  static func pages(restoring image: StoreImage, _ file: IdentityFile) throws -> SimulatedPageStore {
    let (words, names, records) = try image.contents()
    return try pages(file) { database in
      try database.write { batch in
        for (tree, key, value) in records where names[tree] != MemberTable.treeName {
          let id = try batch.openTree(names[tree])
          try key.withUnsafeBytes { key in try value.withUnsafeBytes { try batch.put(id, key, $0) } }
        }
        for word in [StoreWord.revision, StoreWord.compactedRevision, StoreWord.removedRevision] {
          batch.setWord(word, words[word])
        }
      }
    }
  }

  func contains(_ key: [UInt8]) throws -> Bool {
    try range(RangeRequest(.key(key)).encoded()).get().withUnsafeBytes { try RangeResponse($0).count } == 1
  }

  func close() {
    reader.free()
    database.close()
  }

  func reading<Found>(_ body: (SnapshotView) throws -> Found) rethrows -> Found {
    defer { reader.unpin() }
    return try body(reader.pin())
  }

  /// The last entry applied to the database.
  var applied: LogMark {
    reading { LogMark(index: $0.word(StoreWord.appliedIndex), term: $0.word(StoreWord.appliedTerm)) }
  }

  /// Throws only if the store itself fails.
  func range(_ body: [UInt8], term: (SnapshotView) -> UInt64 = { _ in 0 }) throws -> Response {
    var out = OutBuffer()
    defer { out.free() }
    do {
      try body.withUnsafeBytes { body in
        guard var query = RangeQuery(try RangeRequestView(body)) else { throw Violation("invalid range") }
        try reading { view in
          query.term = term(view)
          try store.range(view, query, into: &out)
        }
      }
      return .success(Array(out.bytes))
    } catch let error as MVCCError where !error.isFatal {
      return .failure(StatusError(error))
    }
  }

  /// The newest revision, and the compacted one.
  var revisions: (revision: Int64, compacted: Int64) {
    let view = reader.pin()
    defer { reader.unpin() }
    return (Int64(view.word(StoreWord.revision)), Int64(view.word(StoreWord.compactedRevision)))
  }

  func addingKeys(to response: LeaseResponse) throws -> LeaseResponse {
    var response = response
    try reading { view in
      guard try store.lease(view, response.id) != nil else { return response.ttl = -1 }
      response.keys = try store.keys(of: response.id, view)
    }
    return response
  }

  /// Checks every page and every entry.
  func check() throws {
    if let problem = try database.check().problems.first {
      throw DatabaseError.corrupt(page: problem.page, reason: problem.reason)
    }
    if let problem = database.storeProblem() { throw problem }
  }

  /// Checks the store first, as a server does when it sends a snapshot.
  func image() throws -> StoreImage {
    try check()
    return try reading { try StoreImage($0, store) }
  }
}
