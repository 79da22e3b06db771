// The storage interface of the log.
import Synchronization

/// The interface between the log and the disk: real files (FileLogDevice), or a simulated disk that crashes and that
/// tears and reorders writes (SimulatedLogDevice).
///
/// Durability contract: bytes are durable after `writeDurable`, after a `sync` of their file, or when a group write
/// completes in full. File names are durable after `syncDirectory`. The log's helper thread may call the file and
/// directory operations while the thread that owns the `WAL` writes groups.
package protocol LogDevice: AnyObject, Sendable {
  /// Describes the chosen I/O method for the server's log.
  var summary: String { get }
  /// An eventfd that is signalled when a group write completes, or -1.
  var completionDescriptor: Int32 { get }
  /// The maximum number of group writes in flight.
  var maximumInFlight: Int { get }

  /// Whether the files are on tmpfs.
  var isInMemory: Bool { get }
  /// Nil if the device does not count written bytes.
  var written: WrittenBytes? { get }

  /// Names of the files in the directory.
  func list() throws(WALError) -> [String]
  /// Creates a new, empty file.
  func create(_ name: String) throws(WALError) -> LogFile
  /// Opens for reading and `sync`.
  func open(_ name: String) throws(WALError) -> LogFile
  /// Opens for group writes and `writeDurable` of aligned blocks.
  func openForGroups(_ name: String) throws(WALError) -> LogFile
  /// Hints that only whole blocks will be written to the file from now on, and that they will not be read soon.
  func bypassCache(_ file: LogFile)
  func close(_ file: LogFile)
  func size(_ file: LogFile) throws(WALError) -> UInt64
  /// Preallocates the file's blocks and extends it to `size`.
  func reserve(_ file: LogFile, _ size: UInt64) throws(WALError)
  /// Shortens the file; need not be durable.
  func truncate(_ file: LogFile, to size: UInt64) throws(WALError)
  /// Fills `buffer` from `offset`. Returns fewer bytes only at the end of the file.
  func read(_ file: LogFile, into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(WALError) -> Int
  /// Skips holes: the first offset at or after `offset` that may hold non-zero bytes.
  func nextData(_ file: LogFile, from offset: UInt64) -> UInt64
  /// Writes all of `bytes`, durable after the next `sync`.
  func write(_ file: LogFile, _ bytes: UnsafeRawBufferPointer, at offset: UInt64) throws(WALError)
  /// Writes all of `bytes`, durable on return.
  func writeDurable(_ file: LogFile, _ bytes: UnsafeRawBufferPointer, at offset: UInt64) throws(WALError)
  func sync(_ file: LogFile) throws(WALError)
  func rename(_ from: String, to: String) throws(WALError)
  func remove(_ name: String) throws(WALError)
  func syncDirectory() throws(WALError)

  /// Starts a durable write. `bytes` must not change until its completion is taken. A write that fails for lack of
  /// space may be retried.
  func beginWrite(_ file: LogFile, _ bytes: UnsafeRawBufferPointer, at offset: UInt64, slot: Int) throws(WALError)
  /// Returns a completion, in any order, or nil if there is none yet. With `wait`, it blocks while a write is in
  /// flight.
  func takeCompletion(wait: Bool) throws(WALError) -> WriteCompletion?
  /// Releases the resources for group writes. No group write may be in flight.
  func shutdown()
}

extension LogDevice {
  package var isInMemory: Bool { false }
  package var written: WrittenBytes? { nil }
  package func bypassCache(_ file: LogFile) {}
}

/// Counts all bytes written to a device, including padding and the zero fill of new segments. Any thread may read it.
package final class WrittenBytes: Sendable {
  private let count = Atomic<UInt64>(0)

  package var total: UInt64 { count.load(ordering: .relaxed) }

  func add(_ bytes: Int) { count.wrappingAdd(UInt64(bytes), ordering: .relaxed) }
}

/// An open file of a device.
package struct LogFile: Sendable {
  package var descriptor: Int32
  package var name: String

  package init(descriptor: Int32, name: String) {
    self.descriptor = descriptor
    self.name = name
  }
}

/// The result of a group write: the bytes written, or -errno.
package struct WriteCompletion: Sendable {
  package var slot: Int
  package var result: Int

  package init(slot: Int, result: Int) {
    self.slot = slot
    self.result = result
  }
}
