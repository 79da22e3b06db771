// Creates a file atomically: writes it under a temporary name, syncs and renames it, and syncs the directory.

import Glibc
import NeedletailBackend
import NeedletailSystem

/// Not thread-safe. Releasing it without `commit` removes the temporary file. A crash may leave that file behind.
package final class AtomicFile {
  package let path: String
  /// etcdctl's name for a snapshot that is being saved.
  package var temporaryPath: String { file.path }
  package var descriptor: Int32 { file.descriptor }
  private let file: File<SnapshotError>
  private let calls: FileCalls
  private var isUnfinished = true

  /// Creates or truncates the temporary file. With `resuming`, its contents are kept.
  package init(_ path: String, resuming: Bool = false, calls: FileCalls = FileCalls()) throws(SnapshotError) {
    try Self.checkDestination(path)
    file = try File(path + ".part", O_RDWR | O_CREAT | O_NOFOLLOW | (resuming ? 0 : O_TRUNC), calls: calls)
    (self.path, self.calls) = (path, calls)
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
    if let status = fileStatus(path), status.st_mode & S_IFMT != S_IFREG { return true }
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

  package func write(_ bytes: UnsafeRawBufferPointer) throws(SnapshotError) { try file.write(bytes) }

  /// Why a snapshot cannot go to standard output. Ask before opening a file, which would take a closed one's place.
  package static var objectionToStandardOutput: String? {
    guard fcntl(STDOUT_FILENO, F_GETFD) < 0 || isatty(STDOUT_FILENO) == 1 else { return nil }
    return "standard output is a terminal or is closed: redirect it, or name a file"
  }

  /// Makes the file durable under its final name. It replaces an existing file, unless that is a database.
  package func commit() throws(SnapshotError) {
    try file.sync()
    // A database may have appeared while the file was written.
    try Self.checkReplaceable(path)
    try File<SnapshotError>.move(temporaryPath, to: path, calls: calls)
    isUnfinished = false
  }

  /// Removes the temporary file. Idempotent.
  package func abandon() { if exchange(&isUnfinished, with: false) { _ = calls.unlink(temporaryPath) } }

  /// Keeps the temporary file, so that it can be resumed.
  package func keepPartialFile() { if exchange(&isUnfinished, with: false) { try? file.sync() } }
}
