// The interface between the engine and its storage: a file, or in tests a simulated disk.

/// One contiguous write.
package struct PageRun {
  package let offset: UInt64
  package let bytes: UnsafeRawBufferPointer
  package init(offset: UInt64, bytes: UnsafeRawBufferPointer) {
    self.offset = offset
    self.bytes = bytes
  }
}

/// The free space of a region that the writer is filling.
package struct RegionRest {
  var offset: UInt64 = 0
  var bytes = 0
}

/// What recovery reads.
package protocol MappedFile {
  /// The address of byte 0. In a `PageStore`, `grow` may change it. The old mapping stays valid until `unmapOldMappings`.
  var base: UnsafeRawPointer { get }
  /// The size in bytes. Reading beyond it faults.
  var size: UInt64 { get }
}

/// Returns bytes of a file, which are valid until the next call. `count` is at most 1 MiB.
typealias FileReader = (_ offset: UInt64, _ count: Int) throws(DatabaseError) -> UnsafeRawBufferPointer

extension MappedFile {
  /// A `FileReader`. The bytes must be inside the file.
  func read(offset: UInt64, count: Int) throws(DatabaseError) -> UnsafeRawBufferPointer {
    UnsafeRawBufferPointer(start: base + Int(offset), count: count)
  }
}

/// Storage that is read through a mapping and written by calls.
///
/// The writer and a checkpoint may write concurrently, to different bytes. Only the writer grows the store. Any number
/// of threads may read through `base`. A write is visible there when `write` returns, and durable when a later `sync`
/// returns. After a failure the written range is undefined. After `noSpace` the write may be retried; after any other
/// error the caller must stop writing.
package protocol PageStore: AnyObject, MappedFile, Sendable {
  /// Whether old mappings exist.
  var hasOldMappings: Bool { get }
  func unmapOldMappings()
  /// The maximum size.
  var capacity: UInt64 { get }
  /// The size that the disk allows now, up to `capacity`. Any thread may ask.
  func attainableSize() -> UInt64
  /// The size of a new store: a power of two, at most 2 MiB. A store below 2 MiB grows to powers of two, of at least
  /// this size.
  var initialSize: UInt64 { get }
  /// Whether growing allocates and clears memory, so that its time depends on the size.
  var growsInMemory: Bool { get }
  /// Whether an overwrite has failed for lack of space, as it can when blocks are shared or copied on write.
  var rejectsOverwrites: Bool { get }
  /// Whether a background thread may call `publish`, provided that the writer does not write or resize meanwhile.
  var allowsBackgroundWrites: Bool { get }
  /// An estimate of the bytes that the disk has had to write: a page counts once between two writebacks. Any thread may
  /// read it.
  var dirtiedBytes: UInt64 { get }
  /// The bytes on disk, for a store that is not a file. As in a direct read, unsynced bytes are written back first.
  func diskBytes(offset: UInt64, count: Int) -> UnsafeRawPointer
  /// Writes runs in the given order. Adjacent ones share a system call.
  func write(_ runs: [PageRun]) throws(DatabaseError)
  /// `write` for the writer's batches, by the cheapest available method.
  func publish(_ runs: [PageRun]) throws(DatabaseError)
  /// A hint for `publish` about where the batches after it will write.
  func expectWrites(_ first: RegionRest, _ second: RegionRest)
  func sync() throws(DatabaseError)
  /// Syncs only `range`, which must be inside the store. The size becomes durable up to the range's end.
  func sync(range: Range<UInt64>) throws(DatabaseError)
  /// Syncs only `run`, which has been written and lies within one page.
  func sync(_ run: PageRun) throws(DatabaseError)
  /// Makes the size durable with the next `sync`, even if an earlier process's failed sync has lost it.
  func restateSize() throws(DatabaseError)
  /// Grows the store to at least `size` bytes. New bytes are zero and have disk space. On a full disk it throws
  /// `noSpace` and leaves the store unchanged.
  func grow(to size: UInt64) throws(DatabaseError)
  /// Truncates the store. No reader and no durable state may need the removed bytes.
  func truncate(to size: UInt64) throws(DatabaseError)
  /// A hint that no reader or recovery needs these bytes. They will be overwritten before they are read.
  func release(offset: UInt64, count: UInt64)
  /// Idempotent.
  func close()
}

extension PageStore {
  package var initialSize: UInt64 { 2 << 20 }
  package func attainableSize() -> UInt64 { capacity }
  package var growsInMemory: Bool { false }
  package var hasOldMappings: Bool { false }
  package func unmapOldMappings() {}
  package func restateSize() throws(DatabaseError) {}
  package var rejectsOverwrites: Bool { false }
  package var allowsBackgroundWrites: Bool { false }
  package var dirtiedBytes: UInt64 { 0 }
  package func diskBytes(offset: UInt64, count: Int) -> UnsafeRawPointer { base + Int(offset) }
  package func sync(range: Range<UInt64>) throws(DatabaseError) { try sync() }
  package func publish(_ runs: [PageRun]) throws(DatabaseError) { try write(runs) }
  package func expectWrites(_ first: RegionRest, _ second: RegionRest) {}
  package func sync(_ run: PageRun) throws(DatabaseError) { try sync() }

  /// A file has no use for the hint: its pages are reused soon.
  package func release(offset: UInt64, count: UInt64) {}
}
