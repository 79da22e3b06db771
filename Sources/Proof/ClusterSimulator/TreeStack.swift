// The store of one process, with the engine over a simulated disk, and how it is read.

import NeedletailBackend
import NeedletailBytes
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
    let database = try Database(store: pages, path: "simulated", options: options)
    do { (store, reader) = (try Store.open(database, identity: file.store), try database.makeReader()) } catch {
      database.close()
      throw error
    }
    self.database = database
  }

  /// A new disk with another member's store.
  static func pages(holding copy: StoreCopy, _ file: IdentityFile) throws -> SimulatedPageStore {
    var (new, table) = (file, MemberTable())
    (new.parts, table.diskID) = ([], file.diskID)
    let pages = SimulatedPageStore(capacity: 4 << 20)
    let tree = try TreeStack(pages, new)
    defer { tree.close() }
    try Applier(tree.store, table).install(copy)
    try tree.database.checkpoint()
    return pages.processCrash()
  }

  func close() {
    reader.free()
    database.close()
  }

  func reading<Found>(_ body: (SnapshotView) throws -> Found) rethrows -> Found {
    defer { reader.unpin() }
    return try body(reader.pin())
  }

  /// The last entry in the tree.
  var applied: LogMark {
    reading { LogMark(index: $0.word(StoreWord.appliedIndex), term: $0.word(StoreWord.appliedTerm)) }
  }

  /// Throws if the store itself is broken.
  func range(_ body: [UInt8]) throws -> Response {
    var out = OutBuffer()
    defer { out.free() }
    do {
      try body.withUnsafeBytes { body in
        guard let query = RangeQuery(try RangeRequestView(body)) else { throw Violation("invalid range") }
        try reading { try store.range($0, query, into: &out) }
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

  /// It checks every page first, as a server does that sends a snapshot.
  func image() throws -> StoreImage {
    if let problem = try database.check().problems.first {
      throw DatabaseError.corrupt(page: problem.page, reason: problem.reason)
    }
    return try reading(StoreImage.init)
  }
}
