// Inspects a log without changing it.
import CNeedletail
import Glibc
import NeedletailSystem

/// A read-only view of the log's directory. Recovery on this device repairs nothing.
///
/// The caller must hold the store's lock, so that there is no concurrent writer. `Sendable`: the path never changes,
/// and file operations are system calls on descriptors that their callers own.
package final class ReadOnlyLogDevice: LogDevice {
  private let directory: String

  package init(_ directory: String) { self.directory = directory }

  package let summary = "read only"
  package let completionDescriptor: Int32 = -1
  package let maximumInFlight = 1

  package func list() throws(WALError) -> [String] { try File<WALError>.names(in: directory) }

  package func open(_ name: String) throws(WALError) -> LogFile {
    let path = "\(directory)/\(name)"
    let descriptor = Glibc.open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { throw .failed("open", path, errno) }
    return LogFile(descriptor: descriptor, name: name)
  }

  package func close(_ file: LogFile) { Glibc.close(file.descriptor) }

  package func size(_ file: LogFile) throws(WALError) -> UInt64 {
    var status = stat()
    guard fstat(file.descriptor, &status) == 0 else { throw .failed("stat", file.name, errno) }
    return UInt64(clamping: status.st_size)
  }

  package func read(
    _ file: LogFile, into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64
  ) throws(WALError) -> Int {
    try File<WALError>(file.descriptor, named: file.name).read(into: buffer, at: Int(clamping: offset))
  }

  package func nextData(_ file: LogFile, from offset: UInt64) -> UInt64 {
    UInt64(clamping: nt_next_data(file.descriptor, Int64(clamping: offset)))
  }

  // Inspection needs neither durability nor cleanup.
  package func sync(_ file: LogFile) throws(WALError) {}
  package func syncDirectory() throws(WALError) {}
  package func remove(_ name: String) throws(WALError) {}
  package func rename(_ from: String, to: String) throws(WALError) { throw rejection("rename", from) }
  package func truncate(_ file: LogFile, to size: UInt64) throws(WALError) { throw rejection("truncate", file.name) }

  /// Reports a full disk, so that recovery skips its copy of a torn tail.
  package func create(_ name: String) throws(WALError) -> LogFile { throw .noSpace(operation: "create", file: name) }
  package func openForGroups(_ name: String) throws(WALError) -> LogFile { throw rejection("open for writing", name) }
  package func reserve(_ file: LogFile, _ size: UInt64) throws(WALError) { throw rejection("reserve", file.name) }
  package func write(_ file: LogFile, _ bytes: UnsafeRawBufferPointer, at offset: UInt64) throws(WALError) {
    throw rejection("write", file.name)
  }
  package func writeDurable(_ file: LogFile, _ bytes: UnsafeRawBufferPointer, at offset: UInt64) throws(WALError) {
    throw rejection("write", file.name)
  }
  package func beginWrite(
    _ file: LogFile, _ bytes: UnsafeRawBufferPointer, at offset: UInt64, slot: Int
  ) throws(WALError) {
    throw rejection("write", file.name)
  }

  private func rejection(_ operation: String, _ file: String) -> WALError {
    .system(operation: operation, file: file, code: EROFS)
  }

  package func takeCompletion(wait: Bool) throws(WALError) -> WriteCompletion? { nil }
  package func shutdown() {}
}

extension WAL {
  /// Reports what `open` would find and replay, without changing anything. Throws the same errors as `open`.
  package static func inspect(
    device: any LogDevice, options: WALOptions, visit: (RecoveredRecord) -> Void
  ) throws(WALError) -> RecoveryReport {
    try options.validate()
    var plain = options
    plain.repairs = false
    var recovery = Recovery(device, plain)
    return try recovery.run { (record) throws(WALError) in visit(record) }.report
  }
}
