// The versioned store on top of the engine: its trees, the meaning of its user words, and how it is opened. There is no
// separate index: the B+tree is the index, and holds each key's latest version. See docs/internals/format.md.
import NeedletailBackend
import NeedletailSystem
import Synchronization

/// User words of a snapshot: committed together with the data they describe.
package enum StoreWord {
  package static let appliedIndex = 0
  package static let appliedTerm = 1
  package static let revision = 2
  package static let compactedRevision = 3
  package static let clusterID = 4
  package static let memberID = 5
  package static let format = 6
  /// The compacted revision whose history is fully removed. It lags `compactedRevision` while removal is in progress.
  package static let removedRevision = 7
  package static let count = 8
}

/// The cluster and member that own a store. Set at creation and never changed.
package struct StoreIdentity: Equatable, Sendable {
  package var clusterID: UInt64
  package var memberID: UInt64

  package init(clusterID: UInt64, memberID: UInt64) {
    self.clusterID = clusterID
    self.memberID = memberID
  }
}

/// Immutable once opened: any thread may read through it with a view of its own. Edits go through `StoreWriter`.
package final class Store: Sendable {
  /// As in etcd, a new store is at revision 1, and the first change gets revision 2.
  package static let firstRevision: UInt64 = 1

  package let database: Database
  package let geometry: PageGeometry
  package let identity: StoreIdentity
  /// The store is a copy of an upstream's. Its applied index is its revision, or 0 before the first base copy.
  package let isReplica: Bool
  package let current: TreeID
  package let graveyard: TreeID
  package let log: TreeID
  package let lease: TreeID
  /// Alarms, and other metadata that does not fit in the user words. See `MetaName`.
  package let meta: TreeID
  /// The maximum length of a user key, which must fit in a `lease` key after the lease ID. It is the same for every
  /// file, so that members agree.
  package var keyLimit: Int { Database.keyLengthMax - LeaseName.idSize }
  /// The response size limit in bytes. Command rules since version 2 depend on it, so it must not change across
  /// restarts.
  package let responseLimit: Int
  /// The limit on the bytes that `range` appends in one call. Below `responseLimit` if the caller can stream larger
  /// ranges.
  package let inlineLimit: Int
  /// The size limit of a response that is built in memory. Command rules since version 3 depend on it.
  var bufferedResponseLimit: Int { min(responseLimit, reads.bufferedResponseBytes) }
  /// Limits on the records that one request scans.
  package let reads: ReadLimits
  package let sortBudget: SortBudget
  /// A separate budget for applying commands, so that a command's result does not depend on concurrent readers.
  let applyingSortBudget: SortBudget
  let header: ResponseHeaderEncoder
  package let pageCounts = PageCounts()
  /// The number of live `RangeStream` instances.
  let openStreams = Atomic<Int>(0)

  package static var defaultSortLimit: Int { 512 << 20 }

  private typealias Trees = (TreeID, TreeID, TreeID, TreeID, TreeID)

  private init(
    database: Database, identity: StoreIdentity, trees: Trees, responseLimit: Int,
    inlineLimit: Int, sortLimit: Int,
    reads: ReadLimits, isReplica: Bool
  ) {
    (self.reads, self.isReplica) = (reads, isReplica)
    sortBudget = SortBudget(bytesMax: sortLimit)
    applyingSortBudget = SortBudget(bytesMax: sortLimit)
    (self.database, geometry) = (database, database.geometry)
    self.identity = identity
    (current, graveyard, log, lease, meta) = trees
    self.responseLimit = responseLimit
    self.inlineLimit = inlineLimit
    header = ResponseHeaderEncoder(identity)
  }

  /// Opens the store in `database`, or creates it with `identity`. Rejects a store of another identity or an unknown format.
  /// The first commit raises an older format.
  package static func open(
    _ database: Database, identity: StoreIdentity, responseLimit: Int = 1 << 30,
    inlineLimit: Int = .max,
    sortLimit: Int = Store.defaultSortLimit, reads: ReadLimits = ReadLimits(), isReplica: Bool = false
  ) throws(MVCCError) -> Store {
    let trees: Trees
    do {
      trees = try existing(database, identity) ?? make(database, identity)
    } catch {
      throw MVCCError(error, context: "opening")
    }
    database.markAppendOnly(trees.2)
    return Store(
      database: database, identity: identity, trees: trees, responseLimit: responseLimit,
      inlineLimit: inlineLimit,
      sortLimit: sortLimit, reads: reads, isReplica: isReplica)
  }

  /// Whether the row that replaces this record is a link.
  @inline(__always) func links(_ key: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer) -> Bool {
    geometry.links(keyLength: key.count, recordLength: record.count)
  }
}

extension Store {
  /// The trees of an existing, valid store. Opening it needs no write, which could fail on a full disk.
  private static func existing(_ database: Database, _ identity: StoreIdentity) -> Trees? {
    let words = database.durableWords
    guard (try? StoreCheck(words: words)) != nil,
      words[StoreWord.clusterID] == identity.clusterID,
      words[StoreWord.memberID] == identity.memberID, let current = database.tree(named: "current"),
      let graveyard = database.tree(named: "graveyard"), let log = database.tree(named: "log"),
      let lease = database.tree(named: "lease"), let meta = database.tree(named: "meta")
    else { return nil }
    return (current, graveyard, log, lease, meta)
  }

  private static func make(_ database: Database, _ identity: StoreIdentity) throws -> Trees {
    try database.write { batch in
      if batch.word(StoreWord.format) == 0 {
        batch.setWord(StoreWord.format, StoreFormat.newest.rawValue)
        batch.setWord(StoreWord.revision, Store.firstRevision)
        batch.setWord(StoreWord.clusterID, identity.clusterID)
        batch.setWord(StoreWord.memberID, identity.memberID)
      }
      let found = StoreIdentity(
        clusterID: batch.word(StoreWord.clusterID), memberID: batch.word(StoreWord.memberID))
      guard found == identity else {
        throw MVCCError.corrupt("the database belongs to member \(found.memberID), not to \(identity.memberID)")
      }
      _ = try StoreCheck(words: (0..<StoreWord.count).map { batch.word($0) })
      return (
        try batch.openTree("current"), try batch.openTree("graveyard"), try batch.openTree("log"),
        try batch.openTree("lease"), try batch.openTree("meta")
      )
    }
  }
}

extension TreeView {
  @inline(__always)
  func find(_ key: UnsafeRawBufferPointer) throws(MVCCError) -> UnsafeRawBufferPointer? {
    do { return try get(key) } catch { throw .storage(error) }
  }

  /// Looks the keys up together, so that their cache misses overlap.
  func find(
    _ keys: UnsafeBufferPointer<UnsafeRawBufferPointer>, into records: UnsafeMutablePointer<UnsafeRawBufferPointer?>
  )
    throws(MVCCError)
  {
    do { try get(keys, into: records) } catch { throw .storage(error) }
  }

  /// The number of entries before `key`. O(log n).
  func position(of key: UnsafeRawBufferPointer) throws(MVCCError) -> UInt64 {
    do { return try rank(key) } catch { throw .storage(error) }
  }
}

extension Cursor {
  mutating func move(to key: UnsafeRawBufferPointer) throws(MVCCError) -> Bool {
    do { return try seek(key) } catch { throw .storage(error) }
  }

  mutating func step() throws(MVCCError) -> Bool {
    do { return try next() } catch { throw .storage(error) }
  }

  /// The current key. Valid until the cursor moves.
  var name: UnsafeRawBufferPointer {
    mutating get throws(MVCCError) { do { return try key } catch { throw .storage(error) } }
  }

  /// The current key and value. The key is valid until the cursor moves.
  var pair: (name: UnsafeRawBufferPointer, record: UnsafeRawBufferPointer) {
    @inline(__always) mutating get throws(MVCCError) {
      do {
        let (key, value) = try entry
        return (key, value)
      } catch { throw .storage(error) }
    }
  }

  /// The current value.
  var record: UnsafeRawBufferPointer {
    get throws(MVCCError) { do { return try value } catch { throw .storage(error) } }
  }
}
