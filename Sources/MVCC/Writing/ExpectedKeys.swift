// The keys that upcoming operations will look up. Their pages are requested together, so that the disk reads overlap.
// That never changes a result, so a key may be missing or needless.
import NeedletailBackend

/// The keys point into their requests.
package struct ExpectedKeys {
  /// Enough to keep a disk busy.
  package static var countMax: Int { 1024 }

  private(set) var all: [UnsafeRawBufferPointer] = []
  /// Those that will be put or deleted.
  private(set) var changed: [(key: UnsafeRawBufferPointer, isDeletion: Bool)] = []

  package init() {}

  /// Half remains for the last command.
  package var isFull: Bool { 2 * max(all.count, changed.count) >= Self.countMax }

  package mutating func add(changed key: UnsafeRawBufferPointer, isDeletion: Bool = false) {
    add(key)
    if changed.count < Self.countMax { changed.append((key, isDeletion)) }
  }

  package mutating func add(_ deletion: DeleteRangeCommand) {
    add(changed: deletion.key, isDeletion: true)
    add(deletion.rangeEnd)
  }

  /// Adds both branches, because the comparisons have to wait for the disk too.
  package mutating func add(_ transaction: Transaction) {
    for comparison in transaction.comparisons { add(comparison.key) }
    for operation in [transaction.success, transaction.failure].joined() {
      switch operation {
      case .range(let query): [query.key, query.rangeEnd].forEach { add($0) }
      case .put(let command): add(changed: command.key)
      case .deleteRange(let command): add(command)
      case .transaction(let nested): add(nested)
      case .none: break
      }
    }
  }

  /// The events of a replica's upstream.
  package mutating func add(events: UnsafeRawBufferPointer) {
    try? UpstreamEvent.forEach(in: events) { event, _ in add(changed: event.pair.key, isDeletion: event.isDelete) }
  }

  /// A compare-and-swap names one key three times.
  private mutating func add(_ key: UnsafeRawBufferPointer) {
    if !key.isEmpty, all.count < Self.countMax, all.last?.elementsEqual(key) != true { all.append(key) }
  }
}

extension StoreWriter {
  /// A change reads the key's old record, and adds or removes a tombstone.
  package func request(_ keys: ExpectedKeys, _ batch: WriteBatch) {
    guard let current = try? batch.view(store.current), let graveyard = try? batch.view(store.graveyard) else { return }
    graveyard.request(keys.changed.map(\.key), valueBytes: 0)
    current.request(keys.all, valueBytes: 16 * MemoryLimit.loadBytes)
    batch.requestNeighbours(store.current, of: keys.changed)
  }

  /// The same for the first of a lease's keys. Returns where they end.
  func request(_ keys: ArraySlice<[UInt8]>, _ batch: WriteBatch) -> Int {
    let some = keys.prefix(ExpectedKeys.countMax / 2)
    Array(some.joined()).withUnsafeBytes { bytes in
      var (expected, rest) = (ExpectedKeys(), bytes[...])
      for key in some {
        expected.add(changed: UnsafeRawBufferPointer(rebasing: rest.prefix(key.count)), isDeletion: true)
        rest = rest.dropFirst(key.count)
      }
      request(expected, batch)
    }
    return some.endIndex
  }
}

extension StoreState {
  @inline(never) func request(_ transaction: Transaction, valueBytes: Int) {
    var keys = ExpectedKeys()
    keys.add(transaction)
    current.request(keys.all, valueBytes: valueBytes)
  }

  /// Requests what `last(_:at:)` will read. Returns how many of the keys that covers, as far as `valueBytes` allows.
  func requestVersions(of keys: [UnsafeRawBufferPointer], at end: UInt64, valueBytes: Int) -> Int {
    let count = current.request(keys, valueBytes: valueBytes)
    let records = keys[..<count].map { (key: $0, record: try? current.find($0)) }
    let deleted = records.filter { $0.record == nil }.map(\.key)
    graveyard.request(deleted, valueBytes: 0)
    let live = records.compactMap { key, record in try? record.map { (key, try Version(record: $0)) } }
    let dead = deleted.compactMap { key in try? graveyard.find(key).map { (key, try Version(tombstone: $0)) } }
    var history = History(self)
    history.request(from: live + dead, at: end, valueBytes: valueBytes)
    return count
  }
}
