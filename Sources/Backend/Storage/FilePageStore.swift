// A database file: mapped for reading, written with pwritev, and where that is dear through a second mapping.
//
// Why not write all through a mapping: the kernel would write whole large folios for each page touched, which
// `DirtyFolios` keeps within bounds. A full disk would be SIGBUS instead of ENOSPC: so pages are stored only where the file
// has its blocks, and only on file systems that overwrite in place. The second mapping's address never leaves this class.
//
// A file that outgrows its mapping gets a larger one; readers go on in the old one, which shows the same bytes, until none of
// them knows it any more (`Database.reclaim`).

import CNeedletail
import Glibc
import NeedletailThreads
import Synchronization

/// Immutable after `open` but for `size`, `dirty`, the mappings and what was advised, which only the writer uses (readers know a file's
/// extent from their snapshot), `isClosed`, which only the one who closes does, and `extent`, which its lock guards. Hence
/// unchecked Sendable.
final class FilePageStore: PageStore, @unchecked Sendable {
  var base: UnsafeRawPointer { UnsafeRawPointer(mapping.address) }
  let capacity: UInt64
  @exclusivity(unchecked) private(set) var size: UInt64
  let descriptor: Int32
  private let lock: FileLock
  @exclusivity(unchecked) private var mapping: FileMapping
  /// The same bytes, to be written; nil where only calls write.
  @exclusivity(unchecked) private var stores: FileMapping?
  /// Where readers may still look at what the file held when it was smaller.
  @exclusivity(unchecked) private var outgrown: [FileMapping] = []
  var hasMoved: Bool { !outgrown.isEmpty }
  @exclusivity(unchecked) private var dirty: DirtyFolios
  private let dirtied = Atomic<UInt64>(0)
  var dirtiedBytes: UInt64 { dirtied.load(ordering: .relaxed) }
  private let syncs = Atomic<UInt64>(0)
  private let foundNoRoom = Atomic<Bool>(false)
  var refusesOverwrites: Bool { foundNoRoom.load(ordering: .relaxed) }
  var isWrittenAside: Bool { true }
  /// Bytes that went through the writable mapping, for tests and reports.
  @exclusivity(unchecked) private(set) var storedBytes: UInt64 = 0

  /// Size of the pieces that the page cache is to hold the file in; divides `FileMapping.alignment`.
  private let folio: Int
  /// `filled`: up to there the page cache holds the file in large folios, or as it was found when opened.
  private struct Extent {
    var filled: UInt64
    var size: UInt64
  }
  private let extent: Guarded<Extent>
  /// So much of the mapping's beginning was opened to be read in huge pages.
  private let hugeBytes: Int
  private var readsSinglePages = false
  private var isClosed = false
  /// The kernel takes no more pieces in one call (UIO_MAXIOV).
  private static let vectorsMax = 1024
  static let openAttemptsMax = 8

  /// Takes the locks on the file that `descriptor` and `lock` have open. False if that file no longer has its path.
  typealias Locking = (_ descriptor: Int32, _ lock: FileLock) throws(DatabaseError) -> Bool

  /// Opens `path`, creating it when `create`. Without `locking`, a writer excludes all others and a reader all writers.
  static func open(
    _ path: String, create: Bool, readOnly: Bool, reservation: UInt64, hugePages: Bool, locking: Locking? = nil
  ) throws(DatabaseError) -> FilePageStore {
    // The system would open what stands before the zero.
    guard !path.utf8.contains(0) else { throw .io(operation: "open \(path)", errno: EINVAL, offset: 0) }
    for _ in 0..<openAttemptsMax {
      guard let descriptor = try openFile(path, create: create, readOnly: readOnly) else { continue }
      var lock: FileLock?
      do throws(DatabaseError) {
        lock = try openLock(path, readOnly: readOnly)
        // If the file was replaced after `descriptor` was opened, the lock would protect another file.
        if let lock, lock.covers(descriptor), try locking?(descriptor, lock) != false {
          if locking == nil { try lockUnshared(lock, path: path, readOnly: readOnly) }
          // Of several processes that open a new file at once, the one that created it may not get the lock.
          if !readOnly, create, nt_file_size(descriptor) == 0 { try syncDirectory(of: path) }
          return try FilePageStore(
            descriptor: descriptor, lock: lock, path: path, readOnly: readOnly, reservation: reservation,
            hugePages: hugePages)
        }
      } catch {
        Glibc.close(descriptor)
        lock?.release()
        throw error
      }
      Glibc.close(descriptor)
      lock?.release()
    }
    // Another process keeps replacing the file.
    throw .inUse(path: path)
  }

  /// Nil if another process has created the file meanwhile.
  private static func openFile(_ path: String, create: Bool, readOnly: Bool) throws(DatabaseError) -> Int32? {
    var descriptor = Glibc.open(path, (readOnly ? O_RDONLY : O_RDWR) | O_CLOEXEC)
    if descriptor < 0, errno == ENOENT, create, !readOnly {
      descriptor = Glibc.open(path, O_RDWR | O_CLOEXEC | O_CREAT | O_EXCL, 0o600)
      let code = errno
      if descriptor >= 0 {
        nt_overwrite_in_place(descriptor)
      } else if code == EEXIST, access(path, F_OK) == 0 {
        return nil
      }
      errno = code
    }
    guard descriptor >= 0 else { throw .io(operation: "open \(path)", errno: errno, offset: 0) }
    return descriptor
  }

  /// Nil if the file was removed.
  private static func openLock(_ path: String, readOnly: Bool) throws(DatabaseError) -> FileLock? {
    do { return try FileLock.open(path, access: readOnly ? O_RDONLY : O_RDWR) } catch {
      if case .system(_, ENOENT) = error { return nil }
      throw DatabaseError(error, path: path)
    }
  }

  private static func lockUnshared(_ lock: FileLock, path: String, readOnly: Bool) throws(DatabaseError) {
    do { try lock.takeFlock(readOnly ? .shared : .exclusive) } catch { throw DatabaseError(error, path: path) }
    if readOnly {
      // Excludes a shared writer. A file system without such locks has none.
      do { try lock.lock(byte: 0, .shared) } catch { if case .busy = error { throw .inUse(path: path) } }
    } else if lock.isLocked(Participant.bytes) {
      // Participants may have released their `flock`.
      throw .inUse(path: path)
    }
  }

  private init(
    descriptor: Int32, lock: FileLock, path: String, readOnly: Bool, reservation: UInt64, hugePages: Bool
  ) throws(DatabaseError) {
    var status = stat()
    guard fstat(descriptor, &status) == 0 else { throw .io(operation: "fstat \(path)", errno: errno, offset: 0) }
    guard status.st_mode & S_IFMT == S_IFREG else { throw .notADatabase(path: path) }
    MemoryLimit.refresh()
    size = UInt64(status.st_size)
    self.descriptor = descriptor
    self.lock = lock
    folio = hugePages ? FileMapping.alignment : 64 << 10
    let stores =
      hugePages && !readOnly && FileMapping.addressSpaceLimit == nil && Self.hasItsBlocks(descriptor, size)
    dirty = DirtyFolios(canConfirm: stores)
    let wanted = max(reservation, size * 2)
    let share = FileMapping.share(of: wanted, size: size)
    (mapping, self.stores) = try FileMapping.reserve(descriptor, size: size, wanted: share, writable: stores)
    // Where the kernel refuses a share there is no more to come.
    capacity = mapping.capacity < share ? mapping.capacity : max(mapping.capacity, wanted)
    // Pages not in memory then come in pieces of 2 MiB, which the kernel maps as huge pages (15–20 % on random gets of a
    // reopened file). Not for what may not fit in memory: there each miss would read 2 MiB for one page.
    hugeBytes = hugePages && size <= MemoryLimit.bytes / 4 ? Int(size) : 0
    extent = Guarded(Extent(filled: size, size: size))
    adviseNewMapping()
  }

  private func adviseNewMapping() {
    if hugeBytes > 0 { madvise(mapping.address, hugeBytes, MADV_HUGEPAGE) }
    readsSinglePages = false
    adviseReads()
  }

  /// Whether no store into the file's first `size` bytes can find the disk full. A copy may have holes where the file had
  /// zeros: they are filled.
  private static func hasItsBlocks(_ descriptor: Int32, _ size: UInt64) -> Bool {
    guard nt_overwrites_in_place(descriptor) != 0 else { return false }
    return size == 0 || posix_fallocate(descriptor, 0, off_t(size)) == 0
  }

  /// Of what does not fit in memory a miss would read what the device reads ahead (8 MiB here), and throw out as much: so it
  /// reads single pages, and who needs more asks for it (`PageSource.readSoon`). This follows the size: files grow and shrink
  /// while they are open.
  private func adviseReads() {
    let isLarge = MemoryLimit.isExceeded(by: size)
    guard isLarge != readsSinglePages else { return }
    readsSinglePages = isLarge
    madvise(mapping.address, Int(mapping.capacity), isLarge ? MADV_RANDOM : MADV_NORMAL)
    // Where huge pages were asked for, a miss would read 2 MiB all the same.
    if isLarge, hugeBytes > 0 { madvise(mapping.address, hugeBytes, MADV_NOHUGEPAGE) }
  }

  // MARK: Writing

  func write(_ runs: [PageRun]) throws(DatabaseError) {
    try forEachFolio(runs) { (_, group, end) throws(DatabaseError) in
      let offset = group[0].offset
      dirtied.wrappingAdd(end - offset, ordering: .relaxed)
      if try !writeFresh(group, offset, end) { try writeAll(group, at: offset) }
    }
  }

  func publish(_ runs: [PageRun]) throws(DatabaseError) {
    let dirtiedBefore = dirty.dirtiedBytes
    defer { dirtied.wrappingAdd(dirty.dirtiedBytes - dirtiedBefore, ordering: .relaxed) }
    dirty.beginBatch(syncs: syncs.load(ordering: .relaxed))
    // All runs are added first: a folio that this batch alone makes dense needs no call.
    for run in runs {
      dirty.add(offset: run.offset, count: run.bytes.count) { [descriptor] in
        let found = nt_is_dirty(descriptor, $0)
        return found < 0 ? nil : found > 0
      }
    }
    let stores = size <= MemoryLimit.bytes / 4 ? stores : nil
    // Once: a lock between two stores would wait for the first to reach the memory.
    var filled = extent.withLock { $0.filled }
    try forEachFolio(runs) { (number, group, end) throws(DatabaseError) in
      let offset = group[0].offset
      if end > filled {
        defer { filled = extent.withLock { $0.filled } }
        if try writeFresh(group, offset, end) { return folio == DirtyFolios.size ? dirty.fill(number) : () }
      }
      guard let stores, end - offset < Self.callBytes, end <= UInt64(number + 1) * DirtyFolios.size,
        dirty.isDense(number)
      else { return try writeAll(group, at: offset) }
      store(group, through: stores, bypassesCaches: runs.count > Self.cachedRunsMax)
      dirty.fill(number)
    }
    // What was stored past the caches must be seen before the snapshot that names it.
    nt_store_fence()
  }

  private func store(_ runs: UnsafeBufferPointer<PageRun>, through mapping: FileMapping, bypassesCaches: Bool) {
    for run in runs {
      guard let bytes = run.bytes.baseAddress else { continue }
      let place = mapping.address + Int(run.offset)
      if bypassesCaches {
        nt_store_page(place, bytes, run.bytes.count)
      } else {
        place.copyMemory(from: bytes, byteCount: run.bytes.count)
      }
      storedBytes += UInt64(run.bytes.count)
    }
  }

  /// One call for so many bytes costs less than faults and stores.
  private static let callBytes: UInt64 = 256 << 10
  /// A small batch is mostly pages near the roots, which the next batch reads again.
  private static let cachedRunsMax = 16

  /// Calls `body` with the contiguous runs that begin in one large folio, so that a call can fill one.
  private func forEachFolio(
    _ runs: [PageRun], _ body: (Int, UnsafeBufferPointer<PageRun>, UInt64) throws(DatabaseError) -> Void
  ) throws(DatabaseError) {
    try runs.withUnsafeBufferPointer { (runs) throws(DatabaseError) in
      var i = 0
      while i < runs.count {
        let first = i
        let number = runs[i].offset >> folio.trailingZeroBitCount
        let folioEnd = (number + 1) * UInt64(folio)
        var end = runs[i].offset
        while i < runs.count, runs[i].offset == end, end < folioEnd, i - first < Self.vectorsMax - 2 {
          end += UInt64(runs[i].bytes.count)
          i += 1
        }
        try body(Int(number), UnsafeBufferPointer(rebasing: runs[first..<i]), end)
      }
    }
  }

  /// Writes runs that lie side by side; true where they are the first in their folio. False where they are not, and
  /// nothing was done: then nobody's zeros can come after them.
  ///
  /// The page cache is to hold the file in folios of 2 MiB (or what the options say), which the kernel maps as huge pages
  /// (15–20 % on random gets). A folio becomes as large as the call that begins it: so zeros go along with the runs, in
  /// front and behind.
  ///
  /// Under the lock, because a checkpoint's bitmap pages are written beside the writer.
  private func writeFresh(
    _ runs: UnsafeBufferPointer<PageRun>, _ offset: UInt64, _ end: UInt64
  ) throws(DatabaseError) -> Bool {
    let result: Result<Bool, DatabaseError> = extent.withLock { extent in
      guard extent.filled < min(end, extent.size) else { return .success(false) }
      do throws(DatabaseError) {
        while extent.filled + UInt64(folio) <= offset, let zeros = Self.zeros {
          let next = min((extent.filled / UInt64(folio) + 1) * UInt64(folio), extent.size)
          try write([iovec(zeros, next - extent.filled)], at: extent.filled)
          extent.filled = next
        }
        let folioEnd = min((end + UInt64(folio) - 1) / UInt64(folio) * UInt64(folio), extent.size)
        var vectors: [iovec] = []
        vectors.reserveCapacity(runs.count + 2)
        if offset > extent.filled, let zeros = Self.zeros { vectors.append(iovec(zeros, offset - extent.filled)) }
        for run in runs { vectors.append(iovec(run.bytes)) }
        if folioEnd > end, let zeros = Self.zeros { vectors.append(iovec(zeros, folioEnd - end)) }
        try write(vectors, at: Self.zeros == nil ? offset : min(offset, extent.filled))
        extent.filled = max(folioEnd, extent.filled)
        return .success(true)
      } catch {
        return .failure(error)
      }
    }
    return try result.get()
  }

  private func writeAll(_ runs: UnsafeBufferPointer<PageRun>, at offset: UInt64) throws(DatabaseError) {
    if runs.count == 1 {
      var vector = iovec(runs[0].bytes)
      return try withUnsafeMutablePointer(to: &vector) { (one) throws(DatabaseError) in
        try write(UnsafeMutableBufferPointer(start: one, count: 1), at: offset)
      }
    }
    try withUnsafeTemporaryAllocation(of: iovec.self, capacity: runs.count) { (space) throws(DatabaseError) in
      for i in runs.indices { space.initializeElement(at: i, to: iovec(runs[i].bytes)) }
      try write(UnsafeMutableBufferPointer(rebasing: space[..<runs.count]), at: offset)
    }
  }

  private func write(_ pieces: consuming [iovec], at start: UInt64) throws(DatabaseError) {
    try pieces.withUnsafeMutableBufferPointer { (vectors) throws(DatabaseError) in try write(vectors, at: start) }
  }

  /// pwritev until everything is written: a short write is no error for a file, the next call tells why.
  private func write(_ vectors: UnsafeMutableBufferPointer<iovec>, at start: UInt64) throws(DatabaseError) {
    var offset = start
    var first = 0
    while first < vectors.count {
      let rest = vectors.baseAddress?.advanced(by: first)
      let written = pwritev(descriptor, rest, Int32(vectors.count - first), off_t(offset))
      if written < 0 {
        if errno == EINTR { continue }
        // Where blocks are shared or copied on write, an overwrite needs new ones.
        guard errno != ENOSPC, errno != EDQUOT else {
          foundNoRoom.store(true, ordering: .relaxed)
          throw .noSpace(bytes: vectors[first...].reduce(0) { $0 + UInt64($1.iov_len) })
        }
        throw .io(operation: "pwritev", errno: errno, offset: offset)
      }
      offset += UInt64(written)
      var left = written
      while first < vectors.count, left >= vectors[first].iov_len {
        left -= vectors[first].iov_len
        first += 1
      }
      if first < vectors.count, left > 0 {
        vectors[first].iov_base = vectors[first].iov_base.map { $0 + left }
        vectors[first].iov_len -= left
      }
    }
  }

  /// 2 MiB of zeros for all stores. Populated: where the kernel must fault its source in, it first fills the folio twice.
  /// Nil where there is no memory for page tables: folios are then as they come.
  nonisolated(unsafe) private static let zeros: UnsafeRawPointer? = {
    let flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_POPULATE
    guard let zeros = mmap(nil, FileMapping.alignment, PROT_READ, flags, -1, 0), zeros != MAP_FAILED else { return nil }
    return UnsafeRawPointer(zeros)
  }()

  func sync() throws(DatabaseError) {
    guard fdatasync(descriptor) == 0 else { throw .io(operation: "fdatasync", errno: errno, offset: 0) }
    syncs.wrappingAdd(1, ordering: .relaxed)
  }

  /// `msync` is Linux's `fdatasync` for a range. The mapping is a new one, because the writer may move the others.
  func sync(range: Range<UInt64>) throws(DatabaseError) {
    let start = range.lowerBound - range.lowerBound % UInt64(FileMapping.alignment)
    let length = Int(range.upperBound - start)
    guard let address = mmap(nil, length, PROT_NONE, MAP_SHARED, descriptor, off_t(start)), address != MAP_FAILED else {
      return try sync()
    }
    defer { munmap(address, length) }
    guard msync(address, length, MS_SYNC) == 0 else { throw .io(operation: "msync", errno: errno, offset: start) }
  }

  /// One call writes and syncs. Any error may be that of other pages, and is reported only once: none is `noSpace`.
  func sync(_ run: PageRun) throws(DatabaseError) {
    guard let bytes = run.bytes.baseAddress else { return }
    let written = nt_pwrite_dsync(descriptor, bytes, run.bytes.count, Int64(run.offset))
    guard written == run.bytes.count else {
      throw .io(operation: "pwritev2", errno: written < 0 ? Int32(-written) : EIO, offset: run.offset)
    }
    // This ends a checkpoint, which has cleaned most folios.
    syncs.wrappingAdd(1, ordering: .relaxed)
  }

  /// `ftruncate` marks the inode as dirty even if the size is unchanged, but only `fsync` then has to write it.
  func restateSize() throws(DatabaseError) {
    guard ftruncate(descriptor, off_t(size)) == 0 else { throw .io(operation: "ftruncate", errno: errno, offset: size) }
    guard fsync(descriptor) == 0 else { throw .io(operation: "fsync", errno: errno, offset: 0) }
  }

  func grow(to newSize: UInt64) throws(DatabaseError) {
    guard newSize > size else { return }
    guard newSize <= capacity else { throw .noSpace(bytes: newSize - size) }
    if newSize > mapping.capacity { try move(to: newSize, wanted: newSize <= capacity / 8 ? newSize * 8 : capacity) }
    let code = posix_fallocate(descriptor, off_t(size), off_t(newSize - size))
    guard code == 0 else {
      _ = ftruncate(descriptor, off_t(size))
      throw code == ENOSPC || code == EDQUOT || code == EFBIG
        ? .noSpace(bytes: newSize - size) : .io(operation: "fallocate", errno: code, offset: size)
    }
    size = newSize
    extent.withLock { $0.size = newSize }
    adviseReads()
  }

  /// Adopts the size that a writer in another process has given the file. `capacity` does not limit it.
  func followGrowth() throws(DatabaseError) {
    let found = nt_file_size(descriptor)
    guard found >= 0 else { throw .io(operation: "fstat", errno: Int32(-found), offset: 0) }
    let newSize = UInt64(found)
    if newSize > mapping.capacity { try move(to: newSize, wanted: min(newSize, 1 << 47) * 8) }
    size = newSize
    adviseReads()
  }

  /// Maps the file anew, with room for `newSize` bytes and, if there are enough addresses, for `wanted`.
  private func move(to newSize: UInt64, wanted: UInt64) throws(DatabaseError) {
    let new = try FileMapping.reserve(descriptor, size: newSize, wanted: wanted, writable: stores != nil)
    outgrown.append(mapping)
    stores?.unmap()
    (mapping, stores) = new
    adviseNewMapping()
  }

  func forgetOldPlaces() {
    for mapping in outgrown { mapping.unmap() }
    outgrown = []
  }

  func truncate(to newSize: UInt64) throws(DatabaseError) {
    guard newSize < size else { return }
    // Under the lock: a folio that is gone is fresh when the file grows again.
    let failure = extent.withLock { extent -> DatabaseError? in
      guard ftruncate(descriptor, off_t(newSize)) == 0 else {
        return .io(operation: "ftruncate", errno: errno, offset: newSize)
      }
      extent.size = newSize
      extent.filled = min(extent.filled, newSize)
      return nil
    }
    if let failure { throw failure }
    size = newSize
    adviseReads()
  }

  func close() {
    guard !isClosed else { return }
    isClosed = true
    stores?.unmap()
    mapping.unmap()
    forgetOldPlaces()
    Glibc.close(descriptor)
    lock.release()
  }
}

extension iovec {
  fileprivate init(_ bytes: UnsafeRawPointer, _ count: UInt64) {
    self.init(iov_base: UnsafeMutableRawPointer(mutating: bytes), iov_len: Int(count))
  }
  fileprivate init(_ bytes: UnsafeRawBufferPointer) {
    self.init(iov_base: UnsafeMutableRawPointer(mutating: bytes.baseAddress), iov_len: bytes.count)
  }
}

/// fsyncs the directory that holds `path`, so that the file's name survives a power cut.
func syncDirectory(of path: String) throws(DatabaseError) {
  let directory = path.lastIndex(of: "/").map { $0 == path.startIndex ? "/" : String(path[..<$0]) } ?? "."
  let descriptor = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
  guard descriptor >= 0 else { throw .io(operation: "open \(directory)", errno: errno, offset: 0) }
  defer { close(descriptor) }
  guard fsync(descriptor) == 0 else { throw .io(operation: "fsync \(directory)", errno: errno, offset: 0) }
}
