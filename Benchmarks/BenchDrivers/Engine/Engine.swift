// The protocols of an engine driver. Each driver implements them as efficiently as its engine's API allows.
//
// The timed loops are generic. The compiler specializes them only where the concrete type is known, so each reader
// calls them from its own `measure`. The loops then make no calls through witness tables.

/// An open store, owned by the suite. Writes come from one thread at a time, except that YCSB writes to RocksDB
/// concurrently. `sync` may run concurrently with a write.
package protocol Engine: AnyObject {
  associatedtype Reader: EngineReader & ~Copyable

  /// Creates a store sized for `count` records in an empty directory, or opens the store that was loaded there.
  /// `options` come from the user; an unknown one is an error.
  init(directory: String, count: UInt64, options: [String]) throws

  /// A description of the engine's settings, recorded with each result.
  static var configuration: String { get }

  /// A known disadvantage of the engine on this machine, if there is one.
  static var handicap: String? { get }

  /// The engine holds its records only in memory, and is excluded from the write tests.
  static var isReadOnly: Bool { get }

  /// Applies the puts and deletions in one transaction. If `durable`, the batch is on disk on return.
  func write(_ records: RecordBlock, durable: Bool) throws

  /// Makes all previous writes durable.
  func sync() throws

  /// Bulk loading puts sorted records into an empty store by the engine's fastest method.
  func beginBulk() throws
  func bulk(_ records: RecordBlock) throws
  func endBulk() throws

  /// Finishes the background work that earlier writes left. Not timed.
  func settle() throws

  /// The bytes of the pages that are not free. Nil if the files have no free pages.
  var usedBytes: Int? { get throws }

  func makeReader() throws -> Reader
  func close()
}

extension Engine {
  package static var handicap: String? { nil }
  package static var isReadOnly: Bool { false }
  package var usedBytes: Int? { nil }
}

/// One thread's read handle. It releases its resources when it is destroyed.
package protocol EngineReader: ~Copyable {
  associatedtype Transaction: EngineTransaction & ~Copyable & ~Escapable

  /// All reads in `body` see one snapshot.
  mutating func transaction<R>(_ body: (borrowing Transaction) throws -> R) throws -> R

  /// Must be `try test.run(&self, plan)`, written where `Self` is concrete, so that the loops are specialized.
  mutating func measure(_ test: ReadTest, _ plan: ReadPlan) throws -> Measurement
}

package protocol EngineTransaction: ~Copyable, ~Escapable {
  /// `Record.digest` of the value, or `nil` when the key is missing.
  func get(_ key: Bytes) throws -> UInt64?

  /// Looks up several keys. Returns the number found and the sum of their digests.
  func multiget(_ wanted: UnsafeBufferPointer<Bytes>) throws -> (found: Int, sum: UInt64)

  /// Reads up to `limit` records, from the first key at or after `key`. Returns their number and their digest sum.
  func scan(from key: Bytes, limit: Int) throws -> (records: Int, sum: UInt64)

  /// The number of keys in [from, to).
  func count(from: Bytes, to: Bytes) throws -> UInt64
}
