// Creates a file atomically: writes it under a temporary name, syncs and renames it, and syncs the directory.

import Glibc
import NeedletailBackend

/// Not thread-safe. Releasing it without `commit` removes the temporary file. A crash may leave that file behind.
package final class AtomicFile {
  package let path: String
  /// etcdctl's name for a snapshot that is being saved.
  package let temporaryPath: String
  package let descriptor: Int32
  private let calls: FileCalls
  private var isOpen = true

  /// Creates or truncates the temporary file. With `resuming`, its contents are kept.
  package init(_ path: String, resuming: Bool = false, calls: FileCalls = FileCalls()) throws(SnapshotError) {
    try Self.checkDestination(path)
    self.path = path
    self.calls = calls
    temporaryPath = path + ".part"
    descriptor = calls.open(temporaryPath, O_RDWR | O_CLOEXEC | O_CREAT | O_NOFOLLOW | (resuming ? 0 : O_TRUNC))
    guard descriptor >= 0 else {
      // `deinit` still runs, and would remove a partial file that could be resumed.
      isOpen = false
      throw Self.error("create", temporaryPath, errno)
    }
  }

  deinit { abandon() }

  /// Throws unless `path` and its temporary file may be replaced. A caller with slow preparations can fail early.
  package static func checkDestination(_ path: String) throws(SnapshotError) {
    // The system calls would truncate the path at a NUL byte.
    guard !path.utf8.contains(0) else { throw .io(operation: "create", path: path, errno: EINVAL) }
    try checkReplaceable(path)
    let part = path + ".part"
    var status = stat()
    // Writes would overwrite a link's target or a device, or fill a pipe.
    guard lstat(part, &status) != 0 || status.st_mode & S_IFMT == S_IFREG else { throw .exists(path: part) }
    try checkReplaceable(part)
  }

  private static func checkReplaceable(_ path: String) throws(SnapshotError) {
    var status = stat()
    guard lstat(path, &status) == 0 else { return }
    guard !isSpecial(path) else { throw .exists(path: path) }
    guard !FileLock.isInUse(path) else { throw .database(.inUse(path: path)) }
    guard try !DatabaseSignature.isDatabase(path) else { throw .exists(path: path) }
  }

  /// Whether `path` is or leads to anything but a regular file. The rename would put one in its place, and for a link such
  /// as /dev/stdout, that affects the whole machine.
  package static func isSpecial(_ path: String) -> Bool {
    var status = stat()
    if stat(path, &status) == 0, status.st_mode & S_IFMT != S_IFREG { return true }
    // A descriptor's link in /proc leads to a regular file if the output is redirected, and to nothing if it is closed.
    var (hop, bytes) = (path, [CChar](repeating: 0, count: Int(PATH_MAX) + 1))
    for _ in 0..<40 {
      let parent = parentDirectory(of: hop)
      if (resolvedPath(parent) ?? parent).hasPrefix("/proc/") { return true }
      let count = readlink(hop, &bytes, Int(PATH_MAX))
      guard count > 0 else { break }
      let target = bytes[..<count].withUnsafeBytes { String(decoding: $0, as: UTF8.self) }
      hop = target.hasPrefix("/") ? target : parent + "/" + target
    }
    return false
  }

  /// The message for a failed save. Other files are replaced, so `exists` alone would not explain the failure.
  package static func message(for error: SnapshotError) -> String {
    switch error {
    case .exists(let path) where (try? DatabaseSignature.isDatabase(path)) == true, .database(.inUse(let path)):
      "\(path) already exists and is a database, or a part of one, which a snapshot never replaces: choose another path"
    case .exists(let path) where isSpecial(path):
      "\(path) already exists and is not a regular file: choose another path, or - for standard output"
    default: "\(error)"
    }
  }

  package func write(_ bytes: UnsafeRawBufferPointer) throws(SnapshotError) {
    try Self.write(bytes, to: descriptor, named: temporaryPath, calls)
  }

  /// Why a snapshot cannot go to standard output. Ask before opening a file, which would take a closed one's place.
  package static var objectionToStandardOutput: String? {
    guard fcntl(STDOUT_FILENO, F_GETFD) < 0 || isatty(STDOUT_FILENO) == 1 else { return nil }
    return "standard output is a terminal or is closed: redirect it, or name a file"
  }

  /// For a snapshot that a command sends to `-` instead of a file.
  package static func writeToStandardOutput(_ bytes: UnsafeRawBufferPointer) throws(SnapshotError) {
    try write(bytes, to: STDOUT_FILENO, named: "standard output", FileCalls())
  }

  private static func write(
    _ bytes: UnsafeRawBufferPointer, to descriptor: Int32, named name: String, _ calls: FileCalls
  ) throws(SnapshotError) {
    var rest = bytes
    while !rest.isEmpty {
      let written = calls.write(descriptor, rest)
      if written < 0 {
        if errno == EINTR { continue }
        throw Self.error("write", name, errno)
      }
      // A write that makes no progress and reports no error would not succeed on retry.
      guard written > 0 else { throw .noSpace(path: name) }
      rest = UnsafeRawBufferPointer(rebasing: rest[written...])
    }
  }

  /// Makes the file durable under its final name. It replaces an existing file, unless that is a database.
  package func commit() throws(SnapshotError) {
    guard calls.sync(descriptor) == 0 else { throw Self.error("sync", temporaryPath, errno) }
    // A database may have appeared while the file was written.
    try Self.checkReplaceable(path)
    guard calls.rename(temporaryPath, path) == 0 else { throw Self.error("rename", temporaryPath, errno) }
    isOpen = false
    Glibc.close(descriptor)
    try Self.syncDirectory(of: path, calls)
  }

  /// Closes and removes the temporary file. Idempotent.
  package func abandon() {
    guard isOpen else { return }
    isOpen = false
    Glibc.close(descriptor)
    _ = calls.unlink(temporaryPath)
  }

  /// Closes the temporary file but keeps it, so that it can be resumed.
  package func keepPartialFile() {
    guard isOpen else { return }
    isOpen = false
    _ = calls.sync(descriptor)
    Glibc.close(descriptor)
  }

  /// Durably renames a complete file. Throws `exists` instead of replacing a file that has appeared meanwhile.
  package static func publish(_ temporary: String, as path: String) throws(SnapshotError) {
    do { try NewDatabase.publish(temporary, as: path) } catch { throw SnapshotError(error, creating: path) }
  }

  package static func syncDirectory(of path: String, _ calls: FileCalls = FileCalls()) throws(SnapshotError) {
    let directory = parentDirectory(of: path)
    if let failure = calls.syncDirectory(directory) { throw error(failure.operation, directory, failure.code) }
  }

  package static func syncFile(_ path: String) throws(SnapshotError) {
    let descriptor = Glibc.open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { throw error("open", path, errno) }
    defer { Glibc.close(descriptor) }
    guard fsync(descriptor) == 0 else { throw error("sync", path, errno) }
  }

  package static func error(_ operation: String, _ path: String, _ code: Int32) -> SnapshotError {
    code == ENOSPC || code == EDQUOT ? .noSpace(path: path) : .io(operation: operation, path: path, errno: code)
  }
}
