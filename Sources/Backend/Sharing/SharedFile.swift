// PATH-shm as a file: creating, locking, mapping and replacing it. `Participant` describes the locks.

import CNeedletail
import Glibc

/// PATH-shm, held with its attach lock.
struct SharedFile {
  /// A stopped process may hold the attach lock indefinitely.
  static var patience_ms: Int { 5_000 }

  let path: String
  let lock: FileLock

  private static var suffix: String { "-shm" }
  var databasePath: String { String(decoding: path.utf8.dropLast(Self.suffix.utf8.count), as: UTF8.self) }

  /// Symbolic links are resolved, so that all of them lead to the same file.
  static func path(forDatabase path: String) throws(DatabaseError) -> String {
    guard let resolved = realpath(path, nil) else { throw .io(operation: "resolve \(path)", errno: errno, offset: 0) }
    defer { free(resolved) }
    return String(cString: resolved) + suffix
  }

  /// Opens the file and waits for the attach lock. `database` has the owner and the permissions for a new file.
  init(attaching path: String, creates: Bool, database: stat) throws(DatabaseError) {
    for _ in 0..<FilePageStore.openAttemptsMax {
      let lock = try Self.open(path, flags: creates ? O_CREAT : 0, database: database)
      do throws(FileLock.Failure) { try lock.lock(byte: 0, .exclusive, patience_ms: Self.patience_ms) } catch {
        lock.release()
        guard case .busy = error else { throw DatabaseError(error, path: path) }
        throw .sharing(path, EAGAIN)
      }
      // The previous holder may have removed or replaced the file.
      if lock.covers(path: path) {
        (self.path, self.lock) = (path, lock)
        return
      }
      lock.release()
    }
    throw .inUse(path: path)
  }

  private init(path: String, lock: FileLock) { (self.path, self.lock) = (path, lock) }

  private static func open(_ path: String, flags: Int32, database: stat) throws(DatabaseError) -> FileLock {
    // Following a link would let any user with write access to the directory choose a file to overwrite.
    do { return try FileLock.open(path, access: O_RDWR | O_NOFOLLOW | flags, mode: permissions(database)) } catch {
      // A reader that may not create the file is treated as one that may not write to it.
      if flags == 0, case .system(_, ENOENT) = error {
        throw .io(operation: "create \(path)", errno: EACCES, offset: 0)
      }
      throw DatabaseError(error, path: path)
    }
  }

  private static func permissions(_ database: stat) -> mode_t { database.st_mode & 0o666 | 0o600 }

  /// Gives `body` a descriptor that holds no lock, and so may be mapped.
  private func withDescriptor<R>(_ body: (Int32) throws(DatabaseError) -> R) throws(DatabaseError) -> R {
    let descriptor = Glibc.open(path, O_RDWR | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)
    guard descriptor >= 0 else { throw .io(operation: "open \(path)", errno: errno, offset: 0) }
    defer { close(descriptor) }
    guard lock.covers(descriptor) else { throw .inUse(path: path) }
    return try body(descriptor)
  }

  /// The words before `current`. Nil unless the file has the magic number.
  private func readHeader() throws(DatabaseError) -> ((SharedMemory.Word) -> UInt64)? {
    var words = [UInt64](repeating: 0, count: SharedMemory.Word.current.rawValue)
    try withDescriptor { (descriptor) throws(DatabaseError) in
      guard pread(descriptor, &words, 8 * words.count, 0) >= 0 else {
        throw .io(operation: "read \(path)", errno: errno, offset: 0)
      }
    }
    return words[SharedMemory.Word.magic.rawValue] == SharedMemory.magic ? { [words] in words[$0.rawValue] } : nil
  }

  /// Maps the file that other participants are using. Nil if they must be using another one.
  func join() throws(DatabaseError) -> SharedMemory? {
    guard let header = try readHeader() else { return nil }
    guard header(.layout) == SharedMemory.layout else {
      throw .unsupportedVersion(found: UInt32(clamping: header(.layout)), supported: UInt32(SharedMemory.layout))
    }
    return try withDescriptor { (descriptor) throws(DatabaseError) in
      nt_file_size(descriptor) >= SharedMemory.byteCount ? try map(descriptor) : nil
    }
  }

  /// Maps a blank file for the first participant. If the file belongs to a database that had this path before, that
  /// database's participants keep it, and a new one takes its name.
  mutating func initialize(for database: stat) throws(DatabaseError) -> SharedMemory {
    let identity: [(SharedMemory.Word, UInt64)] = [
      (.layout, SharedMemory.layout), (.device, UInt64(database.st_dev)), (.inode, UInt64(database.st_ino)),
    ]
    guard !Meta.hasMagic(start: lock.read(count: Meta.startBytes)) else {
      throw .io(operation: "create \(path), which is another database,", errno: EEXIST, offset: 0)
    }
    var old = stat()
    guard stat(path, &old) == 0 else { throw .io(operation: "stat \(path)", errno: errno, offset: 0) }
    if let header = try readHeader(), identity.contains(where: { header($0) != $1 }) {
      if header(.layout) == SharedMemory.layout { try markReplaced() }
      try replace(database: database)
    }
    let memory = try withDescriptor { (descriptor) throws(DatabaseError) in
      // A hard link could lead to any file of the file system.
      guard old.st_nlink == 1 || old.st_uid == database.st_uid else {
        throw .io(operation: "open \(path)", errno: EMLINK, offset: 0)
      }
      Self.setAccess(descriptor, database: database, old: old.st_size == 0 ? nil : old)
      // With its blocks allocated, a store into the mapping cannot find the disk full.
      let code = posix_fallocate(descriptor, 0, off_t(SharedMemory.byteCount))
      if code == ENOSPC || code == EDQUOT { throw .noSpace(bytes: UInt64(SharedMemory.byteCount)) }
      guard code == 0 else { throw .io(operation: "fallocate \(path)", errno: code, offset: 0) }
      return try map(descriptor)
    }
    memset(memory.address, 0, SharedMemory.headerBytes)
    for (name, value) in identity + [(.nonce, .random(in: 0..<Participant.noncesEnd)), (.magic, SharedMemory.magic)] {
      memory[name].relaxed = value
    }
    return memory
  }

  /// Gives the file the database's owner and permissions. An administrator may have let those who can only read the
  /// database write to the `old` file, so that they can participate. That is kept.
  private static func setAccess(_ descriptor: Int32, database: stat, old: stat?) {
    // Only root can give a file away, and only the owner can change its permissions.
    if fchown(descriptor, database.st_uid, database.st_gid) != 0 { _ = fchown(descriptor, .max, database.st_gid) }
    fchmod(descriptor, permissions(database) | (old?.st_mode ?? 0) & ((database.st_mode & 0o444) >> 1))
  }

  /// For an open that does not participate: tells the participants of an earlier file at `databasePath` that it is gone.
  /// It needs no lock, because a PATH-shm never changes its database.
  static func noteReplacement(of databasePath: String) {
    guard let path = try? path(forDatabase: databasePath),
      let lock = try? FileLock.open(path, access: O_RDWR | O_NOFOLLOW)
    else { return }
    defer { lock.release() }
    let file = SharedFile(path: path, lock: lock)
    var database = stat()
    // Device numbers can differ between the mounts of one file system, so only the inode is compared.
    guard let header = try? file.readHeader(), header(.layout) == SharedMemory.layout,
      stat(databasePath, &database) == 0,
      header(.inode) != UInt64(database.st_ino)
    else { return }
    try? file.markReplaced()
  }

  private func markReplaced() throws(DatabaseError) {
    try withDescriptor { (descriptor) throws(DatabaseError) in
      var one: UInt64 = 1
      guard pwrite(descriptor, &one, 8, off_t(8 * SharedMemory.Word.replaced.rawValue)) == 8 else {
        throw .io(operation: "write \(path)", errno: errno, offset: 0)
      }
    }
  }

  private mutating func replace(database: stat) throws(DatabaseError) {
    // The attach lock protects the temporary name too.
    let temporary = path + ".new"
    unlink(temporary)
    let new = try SharedFile(attaching: temporary, creates: true, database: database)
    guard rename(temporary, path) == 0 else {
      let code = errno
      new.abandon()
      throw .io(operation: "rename \(temporary)", errno: code, offset: 0)
    }
    lock.release()
    self = SharedFile(path: path, lock: new.lock)
  }

  private func map(_ descriptor: Int32) throws(DatabaseError) -> SharedMemory {
    guard let address = mmap(nil, SharedMemory.byteCount, PROT_READ | PROT_WRITE, MAP_SHARED, descriptor, 0),
      address != MAP_FAILED
    else { throw .reservation(bytes: UInt64(SharedMemory.byteCount), errno: errno) }
    lock.protect(UnsafeMutableRawBufferPointer(start: address, count: SharedMemory.byteCount))
    return SharedMemory(address: address)
  }

  /// Whether the file is empty, or its first participant has not exported a snapshot.
  var isUnused: Bool {
    (try? readHeader().map { $0(.storeID) == 0 } ?? withDescriptor { nt_file_size($0) == 0 }) == true
  }

  /// Releases the lock after a failed attempt, and removes the file if it is unused.
  func abandon() {
    if isUnused { unlink(path) }
    lock.release()
  }
}
