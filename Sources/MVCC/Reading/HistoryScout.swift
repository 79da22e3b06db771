// Looks ahead of a cold scan at a past revision, and requests the old versions of the changed keys together. The scan would
// otherwise wait for the disk once or twice for each of them.
//
// This only loads pages. The scan itself reports any corruption.
import NeedletailBackend

struct HistoryScout: ~Copyable {
  /// A read can yield its thread only between records, so the requests for one record must not take long.
  private static var changedMax: Int { 256 }

  private let range: KeyRange
  private let revision: UInt64
  private let descends: Bool
  private var copies = KeyCopies()
  private var changed: [(key: UnsafeRawBufferPointer, version: Version)] = []

  init(_ range: KeyRange, at revision: UInt64, descends: Bool) {
    (self.range, self.revision, self.descends) = (range, revision, descends)
  }

  /// Covers up to `entriesMax` live and as many deleted keys, from `first` on. Returns how many of them have changed.
  consuming func request(
    from first: UnsafeRawBufferPointer, entriesMax: Int, current: TreeView, graveyard: TreeView,
    _ history: inout History
  ) -> Int {
    let entriesMax = min(entriesMax, ExpectedKeys.countMax)
    let end = try? collect(current, isLive: true, from: first, to: nil, entriesMax)
    _ = try? collect(graveyard, isLive: false, from: first, to: end, entriesMax)
    history.request(from: changed, at: revision, valueBytes: 4 * MemoryLimit.loadBytes)
    let count = changed.count
    extendLifetime(self)
    return count
  }

  /// Returns the first key that it has left out, or nil if it has come to `end` or to the range's end.
  private mutating func collect(
    _ tree: TreeView, isLive: Bool, from first: UnsafeRawBufferPointer, to end: UnsafeRawBufferPointer?,
    _ entriesMax: Int
  ) throws(MVCCError) -> UnsafeRawBufferPointer? {
    var cursor = tree.cursor()
    var isValid = try cursor.move(to: first)
    if descends, !isValid {
      isValid = try cursor.moveToLast(of: range)
    } else if descends, compareBytes(try cursor.name, first) > 0 {
      isValid = try cursor.stepBack()
    }
    // The pages of more records could be evicted before the scan arrives.
    var (entries, bytes) = (0, 0)
    let changedMax = changed.count + Self.changedMax
    while isValid {
      let key = try cursor.name
      guard range.isInside(key, descends: descends),
        end.map({ compareBytes(key, $0) * (descends ? -1 : 1) < 0 }) != false
      else { break }
      guard entries < entriesMax, changed.count < changedMax, bytes < MemoryLimit.loadBytes else {
        return copies.keep(key)
      }
      let (name, record) = try cursor.pair
      let newest = isLive ? try Version(record: record) : try Version(tombstone: record)
      if newest.revision.main > revision { changed.append((copies.keep(name), newest)) }
      (entries, bytes) = (entries + 1, bytes + name.count + record.count)
      isValid = try cursor.step(descends: descends)
    }
    return nil
  }
}
