// The versioned store over the tree: names of its trees, meaning of the user words, and how it is opened.
// The one idea: the index *is* the tree, and the latest version of a key lies in the index. See docs/internals/format.md.
import NeedletailBackend
import NeedletailBytes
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
  /// The compacted revision up to which what it gave up has been removed; behind word 3 while removal goes on.
  package static let removedRevision = 7
  package static let count = 8
}

/// Who this store belongs to; given when it is made and kept for ever.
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
  package static let format: UInt64 = 1
  /// A fresh store is at revision 1, as etcd's: the first change gets 2.
  package static let firstRevision: UInt64 = 1

  package let database: Database
  package let identity: StoreIdentity
  package let current: TreeID
  package let graveyard: TreeID
  package let log: TreeID
  package let lease: TreeID
  /// Alarms, and what else the words have no room for; see `MetaName`.
  package let meta: TreeID
  /// Longest user key: with a lease's id it is a key of `lease`. The same in every file, so that members agree.
  package var keyLimit: Int { Database.keyLengthMax - LeaseName.idSize }
  /// Bound of one answer in bytes. Command rules since version 2 depend on it: a server has the same at every start.
  package let answerLimit: Int
  /// Bound of what `range` appends at once; below `answerLimit` where somebody gives the rest in pieces.
  package let inlineLimit: Int
  /// Bound of an answer that is built whole. Command rules since version 3 depend on it.
  var wholeAnswerLimit: Int { min(answerLimit, reads.wholeAnswerBytes) }
  /// Bounds of what one request looks at.
  package let reads: ReadLimits
  package let sortBudget: SortBudget
  /// What applying may hold: readers can't take anything of it, so that a command comes to the same whoever reads.
  let applyingSortBudget: SortBudget
  let header: AnswerHeader
  package let pageCounts = PageCounts()
  /// Instances of `RangeStream`.
  let openStreams = Atomic<Int>(0)

  private typealias Trees = (TreeID, TreeID, TreeID, TreeID, TreeID)

  private init(
    database: Database, identity: StoreIdentity, trees: Trees, answerLimit: Int, inlineLimit: Int, sortLimit: Int,
    reads: ReadLimits
  ) {
    self.reads = reads
    sortBudget = SortBudget(bytesMax: sortLimit)
    applyingSortBudget = SortBudget(bytesMax: sortLimit)
    self.database = database
    self.identity = identity
    (current, graveyard, log, lease, meta) = trees
    self.answerLimit = answerLimit
    self.inlineLimit = inlineLimit
    header = AnswerHeader(identity)
  }

  /// Opens the store in `database`, or makes it there with the identity given. A store of another format or another
  /// identity is refused.
  package static func open(
    _ database: Database, identity: StoreIdentity, answerLimit: Int = 1 << 30, inlineLimit: Int = .max,
    sortLimit: Int = 512 << 20, reads: ReadLimits = ReadLimits()
  ) throws(MVCCError) -> Store {
    let trees: Trees
    do {
      trees = try existing(database, identity) ?? make(database, identity)
    } catch let error as MVCCError {
      throw error
    } catch let error as DatabaseError {
      throw .storage(error)
    } catch {
      throw .corrupt("opening: \(error)")
    }
    return Store(
      database: database, identity: identity, trees: trees, answerLimit: answerLimit, inlineLimit: inlineLimit,
      sortLimit: sortLimit, reads: reads)
  }
}

extension Store {
  /// The trees of a store that is there and sound: nothing need be written then, for which a full disk may have no room.
  private static func existing(_ database: Database, _ identity: StoreIdentity) -> Trees? {
    let words = database.durableWords
    guard (try? StoreCheck(words: words)) != nil, words[StoreWord.format] == Store.format,
      words[StoreWord.clusterID] == identity.clusterID,
      words[StoreWord.memberID] == identity.memberID, let current = database.tree(named: "current"),
      let graveyard = database.tree(named: "graveyard"), let log = database.tree(named: "log"),
      let lease = database.tree(named: "lease"), let meta = database.tree(named: "meta")
    else { return nil }
    return (current, graveyard, log, lease, meta)
  }

  private static func make(_ database: Database, _ identity: StoreIdentity) throws -> Trees {
    try database.write { batch in
      let format = batch.word(StoreWord.format)
      guard format == 0 || format == Store.format else { throw MVCCError.unknownFormat(format) }
      if format == 0 {
        batch.setWord(StoreWord.format, Store.format)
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

  /// Entries before `key`. O(log n).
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

  /// The key it stands on; valid until the next move.
  var name: UnsafeRawBufferPointer {
    mutating get throws(MVCCError) { do { return try key } catch { throw .storage(error) } }
  }

  /// Key and value; the key is valid until the next move.
  var pair: (name: UnsafeRawBufferPointer, record: UnsafeRawBufferPointer) {
    @inline(__always) mutating get throws(MVCCError) {
      do {
        let (key, value) = try entry
        return (key, value)
      } catch { throw .storage(error) }
    }
  }

  /// The value it stands on.
  var record: UnsafeRawBufferPointer {
    get throws(MVCCError) { do { return try value } catch { throw .storage(error) } }
  }
}
