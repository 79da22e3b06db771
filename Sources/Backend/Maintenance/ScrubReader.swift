// Reading for the scrub without causing writeback.
//
// A direct read makes the kernel write back the page's whole folio first. The scrub reads in key order, so it would write the
// busiest folios many times a second. Pages in unsynced regions are therefore read from the page cache and deferred. After a
// checkpoint has synced their region, they are read from disk and compared with the cached bytes.

/// Used by one thread.
final class ScrubReader {
  private static let windowBytes: UInt64 = 128 << 10

  private let database: Database
  private let direct: DirectReader
  private let cached: DirectReader
  private let shift: UInt64
  private var unsynced: UnsyncedRegions
  private var deferred = Bitmap()
  /// The number of checkpoints when deferred pages began to wait for a synced region.
  private var waitingSince: UInt64?

  init(_ database: Database) throws(DatabaseError) {
    (self.database, shift) = (database, database.geometry.shift)
    unsynced = database.checkpointer.unsynced.withLock { $0 }
    direct = try DirectReader(database.store)
    cached = try DirectReader(database.store, bypassesCache: false)
  }

  var isDirect: Bool { direct.isDirect }
  var hasDeferred: Bool { deferred.first(from: 0) != nil }

  /// Discards buffered reads. Call after pinning a snapshot, so that the writes of its pages are known.
  func forget() {
    unsynced = database.checkpointer.unsynced.withLock { $0 }
    direct.forget()
    cached.forget()
  }

  private func isUnsynced(offset: UInt64, count: Int) -> Bool {
    unsynced.contains(offset: offset, count: count) && !mutant(.scrubsUnsyncedRegions)
  }

  /// As `DirectReader.read`.
  func read(offset: UInt64, count: Int) throws(DatabaseError) -> UnsafeRawBufferPointer {
    guard isUnsynced(offset: offset, count: count) else { return try direct.read(offset: offset, count: count) }
    let pages = Int(offset >> shift)...Int((offset + UInt64(count) - 1) >> shift)
    deferred.grow(to: pages.upperBound + 1)
    for page in pages { deferred.insert(page) }
    return try cached.read(offset: offset, count: count)
  }

  func readAhead(offset: UInt64, count: Int) {
    if !isUnsynced(offset: offset, count: count) { _ = try? direct.read(offset: offset, count: count) }
  }

  // MARK: Deferred pages

  /// Takes deferred pages that one read covers. Empty if all must wait for a checkpoint.
  ///
  /// A region that is written all the time is never synced. After two checkpoints it is read anyway, which writes it back.
  func takeDeferred(checkpoints: UInt64) -> [Int] {
    forget()
    guard let first = firstDeferred(checkpoints: checkpoints) else { return [] }
    let window = max(1, Int(min(unsynced.regionBytes, Self.windowBytes) >> shift))
    var pages: [Int] = []
    while let page = deferred.first(from: pages.last ?? first), page / window == first / window {
      deferred.remove(page)
      pages.append(page)
    }
    if !hasDeferred { waitingSince = nil }
    return pages
  }

  private func firstDeferred(checkpoints: UInt64) -> Int? {
    let regionPages = max(1, Int(unsynced.regionBytes >> shift))
    var position = 0
    while let page = deferred.first(from: position) {
      guard isUnsynced(offset: UInt64(page) << shift, count: 1) else { return page }
      position = (page / regionPages + 1) * regionPages
    }
    guard let first = deferred.first(from: 0) else { return nil }
    let since = waitingSince ?? checkpoints
    waitingSince = since
    return checkpoints >= since + 2 ? first : nil
  }

  /// Whether the disk differs from the page cache in a page of `window`, which is read as a whole. False if a writer has
  /// changed the page meanwhile. A page that was evicted since it was checked is left to the next pass.
  func differs(_ page: Int, in window: ClosedRange<Int>) throws(DatabaseError) -> Bool {
    let (offset, size) = (UInt64(window.lowerBound) << shift, 1 << Int(shift))
    guard let before = try cached.read(offset: offset, count: window.count * size).baseAddress,
      let onDisk = try direct.read(offset: offset, count: window.count * size).baseAddress
    else { return false }
    let start = (page - window.lowerBound) * size
    guard !equalBytes(before + start, onDisk + start, size) else { return false }
    let copy = [UInt8](UnsafeRawBufferPointer(start: before + start, count: size))
    // Read the page alone once more, between two reads of the cache.
    forget()
    let again = try direct.read(offset: UInt64(page) << shift, count: size)
    let after = try cached.read(offset: UInt64(page) << shift, count: size)
    return after.elementsEqual(copy) && !again.elementsEqual(after)
  }
}
