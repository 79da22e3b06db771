// The seam between the engine and whatever holds its bytes: a file, or in tests a simulated disk.

/// One contiguous write.
package struct PageRun {
  package let offset: UInt64
  package let bytes: UnsafeRawBufferPointer
  package init(offset: UInt64, bytes: UnsafeRawBufferPointer) {
    self.offset = offset
    self.bytes = bytes
  }
}

/// Bytes that are read through a mapping and written by calls.
///
/// The writer and a checkpoint may write at once, to different bytes; only the writer grows. Any number read through
/// `base`. A write is visible through `base` when `write`
/// returns and durable when a later `sync` returns. After any failure nothing is promised about what was written. After
/// `noSpace` from a write the same bytes may be written again; after any other the caller must not write on.
package protocol PageStore: AnyObject, Sendable {
  /// Where byte 0 is mapped. `grow` may move it; the old place stays, with the same bytes, until `forgetOldPlaces`.
  var base: UnsafeRawPointer { get }
  /// Whether there are old places.
  var hasMoved: Bool { get }
  func forgetOldPlaces()
  /// Bytes present. Reading beyond faults.
  var size: UInt64 { get }
  /// Largest size that it can grow to.
  var capacity: UInt64 { get }
  /// Whether a write has found no room although the store did not grow: where blocks are shared or copied on write.
  var refusesOverwrites: Bool { get }
  /// Whether another thread than the writer's may `publish`, while that does none of this.
  var isWrittenAside: Bool { get }
  /// An estimate of the bytes that writes have given the disk to write: a page counts once between two writebacks. Any thread.
  var dirtiedBytes: UInt64 { get }
  /// The bytes as the disk has them, for a store that is no file. Like a direct read, it first writes them back.
  func diskBytes(offset: UInt64, count: Int) -> UnsafeRawPointer
  /// Writes runs in ascending order of offset.
  func write(_ runs: [PageRun]) throws(DatabaseError)
  /// `write` for the writer's batches of pages, in whatever way is cheapest for them.
  func publish(_ runs: [PageRun]) throws(DatabaseError)
  func sync() throws(DatabaseError)
  /// The same of the bytes in `range` alone, which the store holds. The size becomes durable as far as the range reaches.
  func sync(range: Range<UInt64>) throws(DatabaseError)
  /// The same of one run alone, which was written before and is within one page.
  func sync(_ run: PageRun) throws(DatabaseError)
  /// Makes the size durable with the next `sync`, even if an earlier process's failed sync has lost it.
  func restateSize() throws(DatabaseError)
  /// Makes the store at least `size` bytes long, the new ones zeros with space behind them. Throws `noSpace` and
  /// leaves the store as it was when there is none.
  func grow(to size: UInt64) throws(DatabaseError)
  /// Cuts the store to `size` bytes: nobody reads behind them any more, and no durable state needs what is there.
  func truncate(to size: UInt64) throws(DatabaseError)
  /// These bytes hold nothing that any reader or any recovery needs; they will be overwritten before they are read.
  func release(offset: UInt64, count: UInt64)
  /// Again does nothing.
  func close()
}

extension PageStore {
  package var hasMoved: Bool { false }
  package func forgetOldPlaces() {}
  package func restateSize() throws(DatabaseError) {}
  package var refusesOverwrites: Bool { false }
  package var isWrittenAside: Bool { false }
  package var dirtiedBytes: UInt64 { 0 }
  package func diskBytes(offset: UInt64, count: Int) -> UnsafeRawPointer { base + Int(offset) }
  package func sync(range: Range<UInt64>) throws(DatabaseError) { try sync() }
  package func publish(_ runs: [PageRun]) throws(DatabaseError) { try write(runs) }
  package func sync(_ run: PageRun) throws(DatabaseError) { try sync() }

  /// A file has no use for the hint: its pages are reused soon.
  package func release(offset: UInt64, count: UInt64) {}
}
