// The log device for real files.
import CNeedletail
import Glibc
import NeedletailSystem

/// The log's directory on a real file system. File names are relative to the directory's descriptor.
///
/// `@unchecked Sendable`: the directory descriptor and the summary never change after `init`. File operations are
/// system calls on descriptors that their callers own. Only the thread that owns the `WAL` uses the group writer.
package final class FileLogDevice: LogDevice, @unchecked Sendable {
  private let directory: String
  private let directoryDescriptor: Int32
  private let writer: any GroupWriter
  private let signal: Int32
  private let direct: Bool
  package let summary: String
  package let written: WrittenBytes? = WrittenBytes()

  /// Opens the directory, creating it (but not its parents) if it is missing, and chooses the I/O method for groups.
  package init(directory: String, options: WALOptions) throws(WALError) {
    self.directory = directory
    directoryDescriptor = try Self.openDirectory(directory)
    signal = nt_signal_open()
    do throws(WALError) {
      if signal < 0 { throw WALError.failed("eventfd", directory, -signal) }
      direct = options.direct ? try Self.supportsDirectIO(directoryDescriptor, directory) : false
      writer = try Self.chooseWriter(options, isInMemory: nt_is_tmpfs(directoryDescriptor) != 0, signal: signal)
    } catch {
      if signal >= 0 { Glibc.close(signal) }
      Glibc.close(directoryDescriptor)
      throw error
    }
    summary = "\(writer.name), \(direct ? "O_DIRECT" : "buffered"), RWF_DSYNC, \(writer.maximumInFlight) in flight"
  }

  deinit {
    Glibc.close(signal)
    Glibc.close(directoryDescriptor)
  }

  package var isInMemory: Bool { nt_is_tmpfs(directoryDescriptor) != 0 }
  package var completionDescriptor: Int32 { signal }
  package var maximumInFlight: Int { writer.maximumInFlight }

  private static func chooseWriter(_ options: WALOptions, isInMemory: Bool, signal: Int32) throws(WALError)
    -> any GroupWriter
  {
    // On tmpfs a write waits for no device, but io_uring would still hand it to a kernel thread.
    if options.path == .pwritev2 || options.path == .auto && isInMemory { return SerialGroupWriter(signal: signal) }
    do {
      return try RingGroupWriter(inFlight: options.groupsInFlight, signal: signal)
    } catch .unavailable(_, let code) where options.path == .auto {
      return SerialGroupWriter(signal: signal, name: "pwritev2 (io_uring refused: \(errnoText(code)))")
    }
  }

  private static func openDirectory(_ path: String) throws(WALError) -> Int32 {
    var made = false
    if mkdir(path, 0o700) == 0 {
      made = true
    } else if errno != EEXIST {
      throw .failed("mkdir", path, errno)
    }
    let descriptor = nt_openat(AT_FDCWD, path, O_RDONLY | O_DIRECTORY, 0)
    if descriptor < 0 { throw .failed("open", path, -descriptor) }
    guard made else { return descriptor }
    // Sync the parent to make the new directory entry durable.
    let parent = nt_openat(descriptor, "..", O_RDONLY | O_DIRECTORY, 0)
    let code = parent < 0 ? parent : nt_fsync(parent)
    if parent >= 0 { Glibc.close(parent) }
    if code < 0 {
      Glibc.close(descriptor)
      throw .failed("fsync of the parent", path, -code)
    }
    return descriptor
  }

  /// Tests for O_DIRECT support by writing one block to a scratch file. A full disk is not an error, because the log
  /// may already have all the files it needs.
  private static func supportsDirectIO(_ directory: Int32, _ path: String) throws(WALError) -> Bool {
    let name = fillName(UInt64.max)
    let descriptor = nt_openat(directory, name, O_RDWR | O_CREAT | O_TRUNC | NT_O_DIRECT, 0o600)
    if [-EINVAL, -EOPNOTSUPP, -ENOSPC, -EDQUOT].contains(descriptor) {
      _ = nt_unlinkat(directory, name)
      return false
    }
    if descriptor < 0 { throw .failed("create", "\(path)/\(name)", -descriptor) }
    let block = UnsafeMutableRawBufferPointer.allocate(byteCount: blockSize, alignment: blockSize)
    block.initializeMemory(as: UInt8.self, repeating: 0)
    defer {
      block.deallocate()
      Glibc.close(descriptor)
      _ = nt_unlinkat(directory, name)
    }
    guard let base = block.baseAddress else { return false }
    let written = nt_pwrite_dsync(descriptor, base, blockSize, 0)
    // Any other failure will also hit the log's own writes, which report it.
    return written != -Int(EINVAL) && written != -Int(EOPNOTSUPP)
  }

  private func path(_ name: String) -> String { "\(directory)/\(name)" }

  private func check(_ operation: String, _ name: String, _ code: Int32) throws(WALError) {
    if code < 0 { throw .failed(operation, path(name), -code) }
  }

  package func list() throws(WALError) -> [String] {
    try File<WALError>.names(in: directory, openAs: directoryDescriptor)
  }

  package func create(_ name: String) throws(WALError) -> LogFile {
    let descriptor = nt_openat(directoryDescriptor, name, O_RDWR | O_CREAT | O_EXCL, 0o600)
    try check("create", name, descriptor)
    nt_overwrite_in_place(descriptor)
    return LogFile(descriptor: descriptor, name: name)
  }

  package func open(_ name: String) throws(WALError) -> LogFile {
    let descriptor = nt_openat(directoryDescriptor, name, O_RDWR, 0)
    try check("open", name, descriptor)
    return LogFile(descriptor: descriptor, name: name)
  }

  package func openForGroups(_ name: String) throws(WALError) -> LogFile {
    let descriptor = nt_openat(directoryDescriptor, name, O_RDWR | (direct ? NT_O_DIRECT : 0), 0)
    try check("open", name, descriptor)
    return LogFile(descriptor: descriptor, name: name)
  }

  package func bypassCache(_ file: LogFile) {
    if direct { _ = fcntl(file.descriptor, F_SETFL, NT_O_DIRECT) }
  }

  package func close(_ file: LogFile) { Glibc.close(file.descriptor) }

  package func size(_ file: LogFile) throws(WALError) -> UInt64 {
    let size = nt_file_size(file.descriptor)
    if size < 0 { throw .failed("stat", path(file.name), Int32(-size)) }
    return UInt64(size)
  }

  package func reserve(_ file: LogFile, _ size: UInt64) throws(WALError) {
    try check("reserve", file.name, nt_reserve(file.descriptor, Int64(clamping: size)))
  }

  package func truncate(_ file: LogFile, to size: UInt64) throws(WALError) {
    if ftruncate(file.descriptor, off_t(clamping: size)) != 0 { throw .failed("truncate", path(file.name), errno) }
  }

  package func read(
    _ file: LogFile, into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64
  ) throws(WALError) -> Int {
    guard offset <= UInt64(Int64.max) - UInt64(buffer.count) else { return 0 }
    return try File<WALError>(file.descriptor, named: path(file.name)).read(into: buffer, at: Int(offset))
  }

  package func nextData(_ file: LogFile, from offset: UInt64) -> UInt64 {
    UInt64(clamping: nt_next_data(file.descriptor, Int64(clamping: offset)))
  }

  package func write(_ file: LogFile, _ bytes: UnsafeRawBufferPointer, at offset: UInt64) throws(WALError) {
    written?.add(bytes.count)
    try File<WALError>(file.descriptor, named: path(file.name)).write(bytes, at: Int(clamping: offset))
  }

  package func writeDurable(_ file: LogFile, _ bytes: UnsafeRawBufferPointer, at offset: UInt64) throws(WALError) {
    self.written?.add(bytes.count)
    let written = DurableWrite(descriptor: file.descriptor, bytes: bytes, offset: offset).perform()
    try checkWrite(file, offset, bytes.count, written)
  }

  private func checkWrite(_ file: LogFile, _ offset: UInt64, _ wanted: Int, _ written: Int) throws(WALError) {
    if written < 0 { throw .failed("write", path(file.name), Int32(-written)) }
    if written != wanted {
      throw .shortWrite(file: path(file.name), offset: offset, wanted: wanted, written: written)
    }
  }

  package func sync(_ file: LogFile) throws(WALError) { try check("fsync", file.name, nt_fsync(file.descriptor)) }

  package func rename(_ from: String, to: String) throws(WALError) {
    try check("rename", from, nt_renameat(directoryDescriptor, from, to))
  }

  package func remove(_ name: String) throws(WALError) {
    try check("unlink", name, nt_unlinkat(directoryDescriptor, name))
  }

  package func syncDirectory() throws(WALError) {
    let code = nt_fsync(directoryDescriptor)
    if code < 0 { throw .failed("fsync of the directory", directory, -code) }
  }

  package func beginWrite(
    _ file: LogFile, _ bytes: UnsafeRawBufferPointer, at offset: UInt64, slot: Int
  ) throws(WALError) {
    written?.add(bytes.count)
    try writer.begin(file, bytes, at: offset, slot: slot)
  }

  package func takeCompletion(wait: Bool) throws(WALError) -> WriteCompletion? { try writer.take(wait: wait) }

  package func shutdown() { writer.shutdown() }
}
