// PATH-shm as a file: creating, locking, mapping and replacing it. `Participant` describes the locks.

import CNeedletail
import Glibc

/// PATH-shm, held with its attach lock.
struct SharedFile {
  /// How long to wait for the attach lock, which a stopped process may hold indefinitely.
  static var patience_ms: Int { 5_000 }

  let path: String
  let lock: FileLock
  /// Whether only `lock` leads to the file. `path` may name another file, or deny access.
  private(set) var isInherited = false

  private static var suffix: String { "-shm" }
  var databasePath: String { String(decoding: path.utf8.dropLast(Self.suffix.utf8.count), as: UTF8.self) }

  /// The path of the -shm file. Symbolic links are resolved, so that every link to a database leads to the same one.
  static func path(forDatabase path: String) throws(DatabaseError) -> String { try requireResolved(path) + suffix }

  /// Opens the file and waits for the attach lock. `database` has the owner and the permissions for a new file.
  init(attaching path: String, creates: Bool, database: stat) throws(DatabaseError) {
    for _ in 0..<FilePageStore.openAttemptsMax {
      let lock: FileLock
      do { lock = try Self.open(path, flags: creates ? O_CREAT : 0, database: database) } catch {
        // Another process has created the file and abandoned it.
        if case .io(_, ENOENT, _) = error { continue }
        throw error
      }
      try Self.takeAttachLock(lock, path: path)
      // The previous holder may have removed or replaced the file.
      if lock.covers(path: path) {
        (self.path, self.lock) = (path, lock)
        return
      }
      lock.release()
    }
    throw .inUse(path: path)
  }

  /// In a forked child, opens the parent's file and waits for the attach lock.
  init(inheriting parents: SharedFile, database: stat) throws(DatabaseError) {
    (path, isInherited) = (parents.path, true)
    do { lock = try parents.lock.openSpare() } catch { throw DatabaseError(error, path: parents.path) }
    try Self.takeAttachLock(lock, path: path)
    // If the parent has closed the file, another database may be reusing it.
    guard lock.read(words: SharedMemory.Word.inode.rawValue + 1, at: 0)?.last == UInt64(database.st_ino) else {
      lock.release()
      throw .replaced
    }
  }

  private init(path: String, lock: FileLock) { (self.path, self.lock) = (path, lock) }

  /// Releases `lock` if it throws.
  private static func takeAttachLock(_ lock: FileLock, path: String) throws(DatabaseError) {
    do throws(FileLock.Failure) { try lock.lock(byte: 0, .exclusive, patience_ms: patience_ms) } catch {
      lock.release()
      guard case .busy = error else { throw DatabaseError(error, path: path) }
      throw .openTimedOut(path: path)
    }
  }

  private static func open(_ path: String, flags: Int32, database: stat) throws(DatabaseError) -> FileLock {
    // Following a link would let any user with write access to the directory choose a file to overwrite.
    let access = O_RDWR | O_NOFOLLOW
    do throws(FileLock.Failure) {
      // Try without O_CREAT first. With `fs.protected_regular`, that flag fails on another user's file in a sticky
      // directory.
      do { return try FileLock.open(path, access: access) } catch {
        guard flags != 0, case .system(_, ENOENT) = error else { throw error }
      }
      do { return try FileLock.open(path, access: access | flags | O_EXCL, mode: permissions(database)) } catch {
        guard case .system(_, EEXIST) = error else { throw error }
      }
      return try FileLock.open(path, access: access)
    } catch {
      // A reader that may not create the file is treated as one that may not write to it.
      if flags == 0, case .system(_, ENOENT) = error {
        throw .io(operation: "create \(path)", errno: EACCES, offset: 0)
      }
      throw DatabaseError(error, path: path)
    }
  }

  private static func permissions(_ database: stat) -> mode_t { database.st_mode & 0o666 | 0o600 }

  /// Gives `body` a descriptor that may be mapped.
  private func withDescriptor<R>(_ body: (Int32) throws(DatabaseError) -> R) throws(DatabaseError) -> R {
    // This mapping keeps no lock alive in a child, because the fork handler replaces it.
    if isInherited { return try body(lock.borrowedDescriptor) }
    let descriptor = NeedletailBackend.open(path, O_RDWR | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)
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

  /// Maps the file that other participants are using. Returns nil if this file is not initialized, which means that
  /// they use a different -shm file.
  func join() throws(DatabaseError) -> SharedMemory? {
    guard let header = try readHeader() else { return nil }
    try SharedMemory.check(layout: header(.layout), path: databasePath)
    return try withDescriptor { (descriptor) throws(DatabaseError) in
      nt_file_size(descriptor) >= SharedMemory.byteCount ? try map(descriptor) : nil
    }
  }

  /// Maps a blank file for the first participant. If the existing -shm file belongs to a database that had this path
  /// before, that database's participants keep their mapping, and a new -shm file takes the name. That happens only after
  /// `validate`, because those participants go on using their file if this one does not open.
  mutating func initialize(for database: stat, validate: () throws(DatabaseError) -> Void) throws(DatabaseError)
    -> SharedMemory
  {
    let identity: [(SharedMemory.Word, UInt64)] = [
      (.layout, SharedMemory.layout), (.device, UInt64(database.st_dev)), (.inode, UInt64(database.st_ino)),
    ]
    guard !Meta.hasMagic(start: lock.read(count: Meta.startBytes)) else {
      throw .io(operation: "create \(path), which is another database,", errno: EEXIST, offset: 0)
    }
    var old = stat()
    guard fstat(lock.borrowedDescriptor, &old) == 0 else {
      throw .io(operation: "stat \(path)", errno: errno, offset: 0)
    }
    if !isInherited, let header = try readHeader(), identity.contains(where: { header($0) != $1 }) {
      try validate()
      try takeOver(header, database: database)
    }
    let memory = try withDescriptor { (descriptor) throws(DatabaseError) in
      // Reject a hard-linked file of another owner than the database's, because the link could lead to any file.
      guard old.st_nlink <= 1 || old.st_uid == database.st_uid else {
        throw .io(operation: "open \(path)", errno: EMLINK, offset: 0)
      }
      Self.setAccess(descriptor, database: database, old: old.st_size == 0 ? nil : old)
      try blank(descriptor)
      return try map(descriptor)
    }
    memory[.allocatedBytes].relaxed = UInt64(Self.initialBytes)
    for (name, value) in identity + [(.nonce, .random(in: 0..<Participant.noncesEnd)), (.magic, SharedMemory.magic)] {
      memory[name].relaxed = value
    }
    return memory
  }

  /// The file was last used for another database, under another device number, or with another layout. Replaces it, or
  /// leaves it for reuse.
  private mutating func takeOver(_ header: (SharedMemory.Word) -> UInt64, database: stat) throws(DatabaseError) {
    let isKnown = SharedMemory.hasKnownHeader(layout: header(.layout))
    // Every participant holds a lock on the file.
    let isReusable = isKnown && !lock.isLocked(1..<1 << 62)
    // Only root and the database's owner replace a reusable file. Another user's file might not be writable for the
    // writer.
    if isReusable, geteuid() != 0, geteuid() != database.st_uid { return }
    if isKnown { try markReplaced() }
    do { try replace(database: database) } catch {
      guard isReusable else { throw error }
    }
  }

  /// Gives the file the database's owner and permissions. It keeps the write permission of the `old` file for users who
  /// can read the database, because an administrator may have granted it so that they can participate.
  private static func setAccess(_ descriptor: Int32, database: stat, old: stat?) {
    // Only root can give a file away, and only the owner can change its permissions.
    if fchown(descriptor, database.st_uid, database.st_gid) != 0 { _ = fchown(descriptor, .max, database.st_gid) }
    fchmod(descriptor, permissions(database) | (old?.st_mode ?? 0) & ((database.st_mode & 0o444) >> 1))
  }

  /// For an open that does not participate: tells the participants of an earlier file at `databasePath` that it is gone.
  static func noteReplacement(of databasePath: String) {
    guard let path = try? path(forDatabase: databasePath),
      let lock = try? FileLock.open(path, access: O_RDWR | O_NOFOLLOW)
    else { return }
    defer { lock.release() }
    let file = SharedFile(path: path, lock: lock)
    var database = stat()
    // Device numbers can differ between the mounts of one file system, so only the inode is compared.
    guard let header = try? file.readHeader(), SharedMemory.hasKnownHeader(layout: header(.layout)),
      stat(databasePath, &database) == 0,
      header(.inode) != UInt64(database.st_ino)
    else { return }
    // Read the header again under the attach lock, because a first participant may be reusing the file for the new
    // database.
    try? lock.lock(byte: 0, .exclusive, patience_ms: 100)
    guard let current = try? file.readHeader(), current(.inode) == header(.inode) else { return }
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
    // Map the extended length, even beyond the file's end, so that extending the file moves no slot.
    let count = SharedMemory.extendedByteCount
    guard let address = mmap(nil, count, PROT_READ | PROT_WRITE, MAP_SHARED, descriptor, 0),
      address != MAP_FAILED
    else { throw .reservation(bytes: UInt64(count), errno: errno) }
    // Read-ahead would fill the page cache with the hole.
    madvise(address, count, MADV_RANDOM)
    lock.protect(UnsafeMutableRawBufferPointer(start: address, count: count))
    return SharedMemory(address: address)
  }

  /// Whether the file is empty, or its first participant has not exported a snapshot.
  var isUnused: Bool {
    (try? readHeader().map { $0(.storeID) == 0 } ?? withDescriptor { nt_file_size($0) == 0 }) == true
  }

  /// Releases the lock after a failed attempt, and removes the file if it is unused.
  func abandon() {
    if isUnused, !isInherited { unlink(path) }
    lock.release()
  }
}
