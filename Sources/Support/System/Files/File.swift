// An open file. Its calls continue after a signal or a partial transfer, and their errors name the path.

import Glibc

/// The calls that make a file durable. Tests replace them to inject failures.
package struct FileCalls: Sendable {
  package nonisolated(unsafe) var open: (String, _ flags: Int32, mode_t) -> Int32 = {
    Glibc.open($0.systemBytes, $1, $2)
  }
  package nonisolated(unsafe) var write: (Int32, UnsafeRawBufferPointer) -> Int = {
    Glibc.write($0, $1.baseAddress, $1.count)
  }
  package nonisolated(unsafe) var sync: (Int32) -> Int32 = { fsync($0) }
  package nonisolated(unsafe) var rename: (String, String) -> Int32 = { Glibc.rename($0.systemBytes, $1.systemBytes) }
  package nonisolated(unsafe) var unlink: (String) -> Int32 = { Glibc.unlink($0.systemBytes) }

  package init() {}
}

package struct File<Failure: SystemFailure>: ~Copyable {
  package let descriptor: Int32
  package let path: String
  private let isOwned: Bool
  private let calls: FileCalls

  /// A child process does not inherit the file.
  package init(_ path: String, _ flags: Int32 = O_RDONLY, mode: mode_t = 0o600, calls: FileCalls = FileCalls())
    throws(Failure)
  {
    let descriptor = calls.open(path, flags | O_CLOEXEC, mode)
    guard descriptor >= 0 else { throw Self.failure(flags & O_CREAT == 0 ? "open" : "create", path) }
    self.init(descriptor, named: path, closes: true, calls: calls)
  }

  package init(_ descriptor: Int32, named path: String = "", closes: Bool = false, calls: FileCalls = FileCalls()) {
    (self.descriptor, self.path, isOwned, self.calls) = (descriptor, path, closes, calls)
  }

  deinit { if isOwned { close(descriptor) } }

  package static var standardInput: File { File(STDIN_FILENO, named: "standard input") }
  package static var standardOutput: File { File(STDOUT_FILENO, named: "standard output") }

  static func failure(_ operation: String, _ path: String, _ code: Int32 = errno) -> Failure {
    Failure(SystemError(operation, path, code: code))
  }

  /// Nil unless it is a regular file.
  package var size: Int? {
    var status = stat()
    return fstat(descriptor, &status) == 0 && status.st_mode & S_IFMT == S_IFREG ? status.st_size : nil
  }

  // MARK: Reading, from `offset` or from the file's position

  /// Waits only for the first byte. Returns 0 at the end.
  private func readSome(into room: UnsafeMutableRawBufferPointer, at offset: Int?) throws(Failure) -> Int {
    while true {
      let start = room.baseAddress
      let count = offset.map { pread(descriptor, start, room.count, $0) } ?? Glibc.read(descriptor, start, room.count)
      if count >= 0 { return count }
      guard errno == EINTR else { throw Self.failure("read", path) }
    }
  }

  /// What a pipe has now, up to `count` bytes. Empty at the end.
  package func readChunk(_ count: Int = 1 << 16) throws(Failure) -> [UInt8] {
    var filled = Result<Int, Failure>.success(0)
    let chunk = [UInt8](unsafeUninitializedCapacity: count) { room, done in
      filled = Result { () throws(Failure) in try readSome(into: .init(start: room.baseAddress, count: count), at: nil)
      }
      done = (try? filled.get()) ?? 0
    }
    return try filled.map { _ in chunk }.get()
  }

  /// Fills `room`, or as much of it as the file has.
  package func read(into room: UnsafeMutableRawBufferPointer, at offset: Int? = nil) throws(Failure) -> Int {
    var done = 0
    while done < room.count {
      let count = try readSome(into: .init(rebasing: room[done...]), at: offset.map { $0 + done })
      if count == 0 { break }
      done += count
    }
    return done
  }

  /// Fails with EIO if the file ends before `room` is full.
  package func fill(_ room: UnsafeMutableRawBufferPointer, at offset: Int) throws(Failure) {
    guard try read(into: room, at: offset) == room.count else { throw Self.failure("read", path, EIO) }
  }

  /// Fewer than `count` bytes only at the end of the file. Memory grows with what is there, so `count` may be a limit.
  package func read(_ count: Int, at offset: Int? = nil) throws(Failure) -> [UInt8] {
    var (bytes, done) = ([UInt8](), 0)
    while done == bytes.count, done < count {
      bytes += repeatElement(0, count: min(count - done, max(done, 4096)))
      done += try bytes.withMutableBytes { (room) throws(Failure) in
        try read(into: .init(rebasing: room[done...]), at: offset.map { $0 + done })
      }
    }
    bytes.removeLast(bytes.count - done)
    return bytes
  }

  /// The rest of the file. Fails with EFBIG beyond `mebibytes`.
  package func readAll(mebibytes: Int) throws(Failure) -> [UInt8] {
    let bytes = try read(mebibytes << 20 + 1)
    guard bytes.count > mebibytes << 20 else { return bytes }
    throw Failure(SystemError("read", path, code: EFBIG, reason: "the file is larger than \(mebibytes) MiB"))
  }

  /// The first `count` bytes of a file. Nil if it does not exist.
  package static func start(of path: String, _ count: Int) throws(Failure) -> [UInt8]? {
    do { return try File<SystemError>(path).read(count) } catch {
      guard error.code == ENOENT else { throw Failure(error) }
      return nil
    }
  }

  // MARK: Writing

  package func write(_ bytes: UnsafeRawBufferPointer, at offset: Int? = nil) throws(Failure) {
    var done = 0
    while done < bytes.count {
      let rest = bytes.after(done)
      let count =
        offset.map { pwrite(descriptor, rest.baseAddress, rest.count, $0 + done) } ?? calls.write(descriptor, rest)
      if count < 0, errno == EINTR { continue }
      // A write that makes no progress and reports no error would not succeed on retry.
      guard count > 0 else { throw Self.failure("write", path, count < 0 ? errno : ENOSPC) }
      done += count
    }
  }

  package func write(_ bytes: some Sequence<UInt8>, at offset: Int? = nil) throws(Failure) {
    try Array(bytes).withBytes { (bytes) throws(Failure) in try write(bytes, at: offset) }
  }

  package func sync() throws(Failure) {
    guard calls.sync(descriptor) == 0 else { throw Self.failure("sync", path) }
  }
}

/// The content of a short file such as those of /proc, without its final newline. Nil if it is empty or unreadable.
package func shortText(at path: String) -> String? {
  guard let bytes = try? File<SystemError>(path).read(1 << 16), !bytes.isEmpty else { return nil }
  return String(decoding: bytes.dropLast(bytes.last == UInt8(ascii: "\n") ? 1 : 0), as: UTF8.self)
}

/// Writes to standard error. A failure has nowhere to be reported.
package func printError(_ text: String, terminator: String = "\n") {
  try? File<SystemError>(STDERR_FILENO).write((text + terminator).utf8)
}
