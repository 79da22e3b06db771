// Estimates the pages that a deletion needs, erring on the high side. A deletion frees nothing at first: it adds a log row
// and a graveyard entry for each key, and the pages that it replaces stay in use until its commit.
import NeedletailBackend

/// The pages that a deletion may use.
package struct DeletionSpace {
  /// For the paths from the roots, and for the first steps of the compaction that follows.
  package static var reservePages: Int { 48 }

  private let room: DatabaseRoom
  private let unavailable: Int
  private let findFreeRuns: () -> [Int: Int]
  private lazy var freeRuns = findFreeRuns()
  private var limits: [Int: Int] = [:]

  /// `claimed`: the pages of deletions that are not yet applied. `freeRuns` is called only if the disk is nearly full.
  package init(_ room: DatabaseRoom, claimed: Int = 0, freeRuns: @escaping () -> [Int: Int]) {
    (self.room, unavailable, findFreeRuns) = (room, claimed + Self.reservePages, freeRuns)
  }

  /// Whether `pages` can be allocated, of which the last `run` must be contiguous.
  mutating func holds(_ pages: Int, endingInRunOf run: Int) -> Bool {
    let needed = pages + unavailable
    guard needed <= room.free + room.growth else { return false }
    // The file grows by an eighth more than a run needs.
    guard run > 1, needed + run / 8 > room.growth else { return true }
    // The run finds no place only if earlier allocations have left less than its length of every free run.
    let growth = max(0, room.growth - run - run / 8)
    let limit = limits[run] ?? freeRuns.reduce(growth) { $0 + max(0, $1.key - run + 1) * $1.value }
    limits[run] = limit
    return needed - run < limit
  }
}

/// Adds up the keys of one request, in key order.
struct DeletionCost {
  private let store: Store
  private let state: StoreState
  private let geometry: PageGeometry
  /// The log's new leaves, which appends fill completely, and the bytes in the last.
  private var leaves = (count: 0, lastBytes: 0)
  private var runPages = 0
  /// The bytes of new graveyard entries, whose leaves may be half empty.
  private var looseBytes = 0
  /// The rank in `current` that follows the last key.
  private var nextRank: UInt64?
  /// The leaves that are edited. Each may also split, or share its entries with a neighbour.
  private var currentLeaves: Set<UInt64> = []
  private var graveyardLeaves: Set<UInt64> = []
  private var leaseLeaves: Set<UInt64> = []
  private var leaseName: [UInt8] = []

  init(_ store: Store, _ state: StoreState) { (self.store, self.state, geometry) = (store, state, store.geometry) }

  var pages: Int {
    let bytes = leaves.lastBytes + 2 * looseBytes
    let tree =
      leaves.count + 2 * (currentLeaves.count + graveyardLeaves.count + leaseLeaves.count)
      + (bytes + geometry.capacity - 1)
      / geometry.capacity
    // A 16th more covers branches.
    return tree + tree / 16 + runPages
  }

  /// `rank`: the key's position in `current`. Returns the length of the longest run that the key needs.
  mutating func add(_ key: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer, rank: UInt64) throws(MVCCError)
    -> Int
  {
    let version = try Version(record: record)
    let tombstone = max(version.head.size, VersionHeader.fixedSize) + VersionHeader.linkSize + 8
    do {
      // A run of keys empties its leaves of `current`, except for those at its ends.
      if exchange(&nextRank, with: rank + 1) != rank { currentLeaves.insert(try state.current.leaf(for: key)) }
      graveyardLeaves.insert(try state.graveyard.leaf(for: key))
    } catch { throw .storage(error) }
    looseBytes += geometry.leafBytes(keyLength: key.count, valueLength: tombstone)
    runPages += geometry.runPages(keyLength: key.count, valueLength: tombstone)
    try addDetachment(from: try RecordFields(version.fields).lease, key)
    return addRow(key, record)
  }

  private mutating func addRow(_ key: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer) -> Int {
    let (isLink, row) = (store.links(key, record), LogRow.fixedSize + key.count + record.count)
    let bytes = geometry.leafBytes(keyLength: isLink ? LogRow.linkKeyOffset + key.count : LogKey.size, valueLength: row)
    if leaves.lastBytes + bytes > geometry.capacity { leaves = (leaves.count + 1, 0) }
    leaves.lastBytes += bytes
    let run = isLink ? 0 : geometry.runPages(keyLength: LogKey.size, valueLength: row)
    runPages += run
    return run
  }

  private mutating func addDetachment(from lease: UInt64, _ key: UnsafeRawBufferPointer) throws(MVCCError) {
    guard lease != 0 else { return }
    leaseName.removeAll(keepingCapacity: true)
    withUnsafeBytes(of: lease.bigEndian) { leaseName += $0 }
    leaseName += key
    let leaf = try leaseName.withBytes { (name) throws(MVCCError) in
      do throws(DatabaseError) { return try state.leases.leaf(for: name) } catch { throw .storage(error) }
    }
    leaseLeaves.insert(leaf)
  }
}

extension Store {
  /// An upper bound for deleting all keys, in any number of requests. It reads no page. A row and a graveyard entry each take
  /// at most three times their bytes, and repeat the prefix that a leaf of `current` stores once.
  package func pagesToDeleteAll(_ view: SnapshotView) -> Int {
    7 * Int(database.sizes.liveBytes >> geometry.shift) + Int(min(view.count(current), 1 << 40))
      + DeletionSpace.reservePages
  }

  /// An upper bound for deleting one key-value pair of that size.
  package func pagesToDeleteOne(bytes: Int) -> Int { 2 * (bytes >> geometry.shift) + DeletionSpace.reservePages }
}
