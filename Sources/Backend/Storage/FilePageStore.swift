// A database file, read through a mapping. It is written with pwritev, or through a second mapping where that is
// cheaper.
//
// Writing everything through a mapping has two drawbacks. The kernel writes back a whole folio for each touched page,
// which `DirtyFolios` bounds. And a full disk raises SIGBUS instead of ENOSPC, so the mapping is used only for
// allocated blocks, on file systems that overwrite in place. Its address never leaves this class.
//
// A file that outgrows its mapping gets a larger one. The old mapping shows the same bytes, and stays until no reader
// uses it (`Database.reclaim`).

import CNeedletail
import Glibc
import NeedletailSystem
import Synchronization

/// Unchecked Sendable: only the writer uses `size`, `dirty`, `window` and the mappings; readers get the file's extent
/// from their snapshot. Only the closing thread uses `isClosed`, and `extent` has a lock.
final class FilePageStore: PageStore, @unchecked Sendable {
  var base: UnsafeRawPointer { UnsafeRawPointer(mapping.address) }
  let capacity: UInt64
  @exclusivity(unchecked) private(set) var size: UInt64
  let initialSize: UInt64
  /// An immutable store borrows the descriptor of `lock`. It never maps the file again, and so needs no separate one.
  let descriptor: Int32
  let mode: AccessMode
  let lock: FileLock
  /// Set while a reader opens, if this is its temporary copy of an old file.
  var original: CopiedFile?
  /// See `DatabaseOptions.isCopy`.
  private let skipsSyncs: Bool
  @exclusivity(unchecked) private var mapping: FileMapping
  /// The writable mapping, or nil if all writes use system calls.
  @exclusivity(unchecked) private var stores: FileMapping?
  /// Previous mappings, which readers may still use.
  @exclusivity(unchecked) private var oldMappings: [FileMapping] = []
  var hasOldMappings: Bool { !oldMappings.isEmpty }
  @exclusivity(unchecked) private var dirty: DirtyFolios
  /// Nil in an embedded database, whose bulk writes need the whole mapping.
  @exclusivity(unchecked) private var window: StoreWindow?
  private let dirtied = Atomic<UInt64>(0)
  var dirtiedBytes: UInt64 { dirtied.load(ordering: .relaxed) }
  /// How often the whole file has been synced, and how often only a meta page.
  let syncs = Atomic<UInt64>(0)
  let metaSyncs = Atomic<UInt64>(0)
  private let foundNoSpace = Atomic<Bool>(false)
  var rejectsOverwrites: Bool { foundNoSpace.load(ordering: .relaxed) }
  var allowsBackgroundWrites: Bool { true }
  /// Bytes that went through the writable mapping, for tests and reports.
  @exclusivity(unchecked) private(set) var storedBytes: UInt64 = 0

  let fileSystem: FileSystem
  let hugePages: HugePages
  private static let smallFolio: UInt64 = 64 << 10
  /// Nil on tmpfs, which has no disk, and while a copy is loaded.
  let cache: PageCache?
  /// `filled`: the file up to this offset has been written in large folios, or existed when it was opened.
  private struct Extent {
    var filled: UInt64
    var size: UInt64
  }
  private let extent: Guarded<Extent>
  private var isClosed = false
  /// False for a second mapping of another store's file, while a copy is loaded, and after `closeDescriptors`.
  private var ownsFile: Bool
  /// Whether the file's holes are yet to be allocated. A writer that takes turns postpones that until its first turn.
  private var mayHaveHoles: Bool
  /// UIO_MAXIOV.
  private static let vectorsMax = 1024
  static let openAttemptsMax = 8

  /// Takes the locks on the file that `descriptor` and `lock` have open. False if that file no longer has its path.
  typealias Locking = (_ descriptor: Int32, _ lock: FileLock) throws(DatabaseError) -> Bool

  /// Opens `path`. A shared `mode` needs `locking`. Without it, a writer excludes all others and a reader all writers.
  /// `hugePages` is evaluated after `locking`, which may learn the setting from another process.
  static func open(
    _ path: String, as mode: AccessMode, _ options: DatabaseOptions, hugePages: @autoclosure () -> HugePages.Setting,
    inherited: InheritedFiles? = nil, locking: Locking? = nil
  ) throws(DatabaseError) -> FilePageStore {
    assert(mode.isShared == (locking != nil))
    let readOnly = mode.isReadOnly
    let create = options.create && !options.mustExist && !readOnly
    // The kernel would ignore everything from the zero byte on.
    guard !path.utf8.contains(0) else { throw .io(operation: "open \(path)", errno: EINVAL, offset: 0) }
    for _ in 0..<openAttemptsMax {
      let spare = try inherited?.openDatabase(path: path)
      let opened = if let spare { spare.0 as Int32? } else { try openFile(path, create: create, readOnly: readOnly) }
      guard let descriptor = opened else { continue }
      var lock = spare?.1
      do throws(DatabaseError) {
        if lock == nil { lock = try openLock(path, readOnly: readOnly) }
        if let lock, inherited == nil { try Conversion.admit(lock, path: path, as: mode, options) }
        // If the file was replaced after `descriptor` was opened, the lock would protect another file.
        if let lock, lock.covers(descriptor), try locking?(descriptor, lock) != false {
          if locking == nil { try lock.lockUnshared(path: path, as: mode) }
          let fileSystem = FileSystem(of: descriptor)
          // Reopen on overlayfs, because a writer may have copied the file up before the locks were taken.
          if readOnly, fileSystem == .overlay { try Overlay.reopen(descriptor, path: path, lock: lock) }
          // Any writer that finds the file empty syncs its directory, because the creator may have lost the race for
          // the lock.
          if create, nt_file_size(descriptor) == 0 { try File<DatabaseError>.syncName(of: path) }
          return try FilePageStore(
            descriptor: descriptor, lock: lock, path: path, mode: mode, options: options, fileSystem: fileSystem,
            hugePages: HugePages(hugePages(), on: fileSystem))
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
    var descriptor = NeedletailBackend.open(path, (readOnly ? O_RDONLY : O_RDWR) | O_CLOEXEC)
    if descriptor < 0, errno == ENOENT, create {
      descriptor = NeedletailBackend.open(path, O_RDWR | O_CLOEXEC | O_CREAT | O_EXCL, 0o600)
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

  /// For the copy of an old file, which is already open. With `options.isCopy`, the caller keeps both descriptors.
  convenience init(
    _ descriptor: Int32, lock: FileLock, path: String, as mode: AccessMode, _ options: DatabaseOptions
  ) throws(DatabaseError) {
    let fileSystem = FileSystem(of: descriptor)
    try self.init(
      descriptor: descriptor, lock: lock, path: path, mode: mode, options: options, fileSystem: fileSystem,
      hugePages: HugePages(options.hugePages ? HugePages.processSetting : .never, on: fileSystem))
  }

  private init(
    descriptor: Int32, lock: FileLock, path: String, mode: AccessMode, options: DatabaseOptions,
    fileSystem: FileSystem, hugePages: HugePages, owner: FilePageStore? = nil
  ) throws(DatabaseError) {
    let (readOnly, reservesAhead) = (mode.isReadOnly, options.reservesAhead)
    var status = stat()
    guard fstat(descriptor, &status) == 0 else { throw .io(operation: "fstat \(path)", errno: errno, offset: 0) }
    guard status.st_mode & S_IFMT == S_IFREG else { throw .notADatabase(path: path) }
    MemoryLimit.refresh()
    // A program may have confined itself since its last open, or do so once its files are open.
    nt_forget_filters()
    defer { nt_forget_filters() }
    // Initialize `zeros` now, while forks are delayed (`Forks`).
    if !readOnly { _ = Self.zeros }
    size = UInt64(status.st_size)
    self.descriptor = mode == .immutable ? lock.borrowedDescriptor : descriptor
    initialSize = reservesAhead ? UInt64(FileMapping.alignment) : 64 << 10
    (self.lock, self.mode, mayHaveHoles) = (lock, mode, mode == .turnWriter)
    (ownsFile, skipsSyncs) = (owner == nil && !options.isCopy, options.isCopy)
    (self.fileSystem, self.hugePages) = (fileSystem, hugePages)
    // Stores are cheaper than calls on a kernel without large folios too.
    let stores =
      hugePages.setting != .never && !readOnly && fileSystem.overwritesInPlace && FileMapping.addressSpaceLimit == nil
      && Self.ensureBlocksAllocated(descriptor, mode == .turnWriter ? 0 : size)
    dirty = DirtyFolios(canConfirm: stores)
    window = reservesAhead ? StoreWindow() : nil
    var wanted = max(options.reservation, size * 2)
    var share = FileMapping.share(of: wanted, size: size)
    if !reservesAhead, let limit = FileMapping.addressSpaceLimit {
      wanted = min(wanted, limit / 2)
      share = FileMapping.aligned(min(wanted, FileMapping.limitedShare(size: size, readOnly: readOnly)))
    }
    // A large reservation needs page tables of its own, which a short program would notice.
    if readOnly, !mode.isShared { share = size }
    (mapping, self.stores) = try FileMapping.reserve(descriptor, size: size, wanted: share, writable: stores)
    // If the kernel granted less than the share, a later remap would not get more.
    capacity = mapping.capacity < share ? mapping.capacity : max(mapping.capacity, wanted)
    let warmer = FileWarmer(
      descriptor: self.descriptor, hugePages: hugePages.areRequested,
      mayWriteFile: !readOnly || [0, status.st_uid].contains(geteuid()))
    if let owner {
      cache = owner.cache
    } else {
      cache = fileSystem == .tmpfs || options.isCopy ? nil : PageCache(warmer, mapping, size: size, options)
    }
    extent = Guarded(Extent(filled: size, size: size))
    adviseNewMapping()
    if mode == .immutable { Glibc.close(descriptor) }
  }

  private func adviseNewMapping() {
    // For the mount option huge=advise. On a disk, this advice would make every miss read 2 MiB.
    if fileSystem == .tmpfs, hugePages.areRequested { madvise(mapping.address, Int(size), MADV_HUGEPAGE) }
    if hugePages.setting == .never { madvise(mapping.address, Int(mapping.capacity), MADV_NOHUGEPAGE) }
    cache?.add(mapping)
    if let stores { cache?.add(stores) }
  }

  private func unmap(_ mapping: FileMapping?) {
    guard let mapping else { return }
    cache?.remove(mapping)
    mapping.unmap()
  }

  /// Whether a store into the file's first `size` bytes cannot fail on a full disk. A copied file may be sparse, so
  /// this allocates its holes.
  private static func ensureBlocksAllocated(_ descriptor: Int32, _ size: UInt64) -> Bool {
    size == 0 || posix_fallocate(descriptor, 0, off_t(size)) == 0
  }

  // MARK: Writing

  func write(_ runs: [PageRun]) throws(DatabaseError) {
    try forEachFolio(runs) { (_, group, end) throws(DatabaseError) in
      let offset = group[0].offset
      dirtied.wrappingAdd(end - offset, ordering: .relaxed)
      if try !writeFresh(group, offset, end) { try writeAll(group, at: offset) }
    }
  }

  func expectWrites(_ first: RegionRest, _ second: RegionRest) {
    // With small folios, each early store would take a page fault of its own.
    if hugePages.areRequested { dirty.expected = [first, second] }
  }

  func publish(_ runs: [PageRun]) throws(DatabaseError) {
    let dirtiedBefore = dirty.dirtiedBytes
    defer { dirtied.wrappingAdd(dirty.dirtiedBytes - dirtiedBefore, ordering: .relaxed) }
    dirty.beginBatch(syncs: syncs.load(ordering: .relaxed), metaSyncs: metaSyncs.load(ordering: .relaxed))
    // Add all runs before writing any, so that a folio that this batch alone makes dense needs no write call.
    for run in runs {
      dirty.add(offset: run.offset, count: run.bytes.count) { [descriptor] in
        let found = nt_has_dirty(descriptor, Int($0), 1)
        return found < 0 ? nil : found > 0
      }
    }
    let stores = size <= MemoryLimit.bytes / 4 ? stores : nil
    // Read `filled` outside the loop, because taking a lock between two stores would wait for the first to reach
    // memory.
    var filled = extent.withLock { $0.filled }
    try forEachFolio(runs) { (number, group, end) throws(DatabaseError) in
      let offset = group[0].offset
      if end > filled {
        defer { filled = extent.withLock { $0.filled } }
        if try writeFresh(group, offset, end) { return folio(at: offset) == DirtyFolios.size ? dirty.fill(number) : () }
      }
      guard let stores, end - offset < Self.callBytes, end <= UInt64(number + 1) * DirtyFolios.size else {
        return try writeAll(group, at: offset)
      }
      guard dirty.allowsStores(number) || dirty.allowsEarlyStores(number),
        window?.admits(offset..<end, batchRuns: runs.count, fileSize: size, evict: stores.dropPageTables) != false
      else {
        dirty.noteCall(number)
        return try writeAll(group, at: offset)
      }
      store(group, through: stores, bypassesCaches: runs.count > Self.cachedRunsMax)
      if hugePages.areRequested { dirty.noteStore(number) }
    }
    // Non-temporal stores must be visible before the snapshot that refers to them.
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

  /// From this length on, one system call is cheaper than page faults and stores.
  private static let callBytes: UInt64 = 256 << 10
  /// A batch of at most this many runs is stored through the CPU caches. It is mostly pages near the roots, which the
  /// next batch reads again.
  private static let cachedRunsMax = 16

  /// Writes to new space are padded to a multiple of this size, which divides `FileMapping.alignment`.
  ///
  /// The part of the file that exceeds the memory gets no huge pages. One key that is read often would keep 2 MiB of
  /// other keys in the cache, at the expense of the pages that requests need.
  private func folio(at offset: UInt64) -> UInt64 {
    let huge = UInt64(FileMapping.alignment)
    return hugePages.areRequested && !MemoryLimit.isExceeded(by: offset / huge * huge) ? huge : Self.smallFolio
  }

  /// Calls `body` with the contiguous runs that begin in one folio, so that a call can fill one, and with the number of
  /// their region of 2 MiB.
  private func forEachFolio(
    _ runs: [PageRun], _ body: (Int, UnsafeBufferPointer<PageRun>, UInt64) throws(DatabaseError) -> Void
  ) throws(DatabaseError) {
    // A long call would create a large folio even without padding.
    let limitsCalls = hugePages.areRequested || hugePages.setting == .never
    try runs.withUnsafeBufferPointer { (runs) throws(DatabaseError) in
      var i = 0
      while i < runs.count {
        let first = i
        let number = runs[i].offset / DirtyFolios.size
        let folioEnd = (runs[i].offset | ((limitsCalls ? folio(at: runs[i].offset) : DirtyFolios.size) - 1)) + 1
        var end = runs[i].offset
        while i < runs.count, runs[i].offset == end, end < folioEnd, i - first < Self.vectorsMax - 2 {
          end += UInt64(runs[i].bytes.count)
          i += 1
        }
        try body(Int(number), UnsafeBufferPointer(rebasing: runs[first..<i]), end)
      }
    }
  }

  /// If the contiguous runs reach beyond `Extent.filled`, writes them and returns true. Otherwise returns false, and
  /// the caller may write them without the lock, because padding never goes below `filled`.
  ///
  /// A folio is as large as the write that creates it, so the runs are padded with zeros on both sides.
  ///
  /// The lock is needed because a checkpoint writes bitmap pages concurrently with the writer.
  private func writeFresh(
    _ runs: UnsafeBufferPointer<PageRun>, _ offset: UInt64, _ end: UInt64
  ) throws(DatabaseError) -> Bool {
    let result: Result<Bool, DatabaseError> = extent.withLock { extent in
      guard extent.filled < min(end, extent.size) else { return .success(false) }
      do throws(DatabaseError) {
        while extent.filled + folio(at: extent.filled) <= offset, let zeros = Self.zeros {
          let next = min((extent.filled | (folio(at: extent.filled) - 1)) + 1, extent.size)
          try write([iovec(zeros, next - extent.filled)], at: extent.filled)
          extent.filled = next
        }
        let folioEnd = min(((end - 1) | (folio(at: offset) - 1)) + 1, extent.size)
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

  /// Repeats pwritev until everything is written. After a short write, the next call reports the cause.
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
          foundNoSpace.store(true, ordering: .relaxed)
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

  /// 2 MiB of zeros, shared by all stores. It is populated, because the kernel fills a folio twice if the source
  /// faults. Nil if it cannot be mapped; writes are then not padded.
  nonisolated(unsafe) private static let zeros: UnsafeRawPointer? = {
    let flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_POPULATE
    guard let zeros = mmap(nil, FileMapping.alignment, PROT_READ, flags, -1, 0), zeros != MAP_FAILED else { return nil }
    return UnsafeRawPointer(zeros)
  }()

  func sync() throws(DatabaseError) {
    guard !skipsSyncs else { return }
    guard fdatasync(descriptor) == 0 else { throw .io(operation: "fdatasync", errno: errno, offset: 0) }
    syncs.wrappingAdd(1, ordering: .relaxed)
  }

  /// Syncs a range with `msync`, which is Linux's `fdatasync` for a range. It uses a temporary mapping, because the
  /// writer may replace the store's mappings meanwhile.
  func sync(range: Range<UInt64>) throws(DatabaseError) {
    let start = range.lowerBound - range.lowerBound % UInt64(FileMapping.alignment)
    let length = Int(range.upperBound - start)
    guard let address = mmap(nil, length, PROT_NONE, MAP_SHARED, descriptor, off_t(start)), address != MAP_FAILED else {
      return try sync()
    }
    defer { munmap(address, length) }
    guard msync(address, length, MS_SYNC) == 0 else { throw .io(operation: "msync", errno: errno, offset: start) }
  }

  /// Writes and syncs the run in one system call. Every error is thrown as `io`, never as the retryable `noSpace`: it
  /// may concern other pages, and the kernel reports it only once.
  func sync(_ run: PageRun) throws(DatabaseError) {
    guard let bytes = run.bytes.baseAddress else { return }
    let written = nt_pwrite_dsync(descriptor, bytes, run.bytes.count, Int64(run.offset))
    guard written == run.bytes.count else {
      throw .io(operation: "pwritev2", errno: written < 0 ? Int32(-written) : EIO, offset: run.offset)
    }
    metaSyncs.wrappingAdd(1, ordering: .relaxed)
  }

  /// Makes the current size durable. `ftruncate` marks the inode as dirty even if the size is unchanged. `fsync`
  /// follows, because `fdatasync` would not have to write the inode.
  func restateSize() throws(DatabaseError) {
    guard ftruncate(descriptor, off_t(size)) == 0 else { throw .io(operation: "ftruncate", errno: errno, offset: size) }
    guard fsync(descriptor) == 0 else { throw .io(operation: "fsync", errno: errno, offset: 0) }
  }

  var growsInMemory: Bool { fileSystem == .tmpfs }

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
    cache?.resize(to: size)
  }

  /// Adopts the size that a writer in another process has given the file. `capacity` does not limit it.
  func followGrowth() throws(DatabaseError) {
    let found = nt_file_size(descriptor)
    guard found >= 0 else { throw .io(operation: "fstat", errno: Int32(-found), offset: 0) }
    let newSize = UInt64(found)
    if newSize > mapping.capacity { try move(to: newSize, wanted: min(newSize, 1 << 47) * 8) }
    size = newSize
    cache?.resize(to: size)
  }

  /// Returns a read-only store for the same file. It must be closed before this one.
  func readOnlyMapping(path: String, _ options: DatabaseOptions) throws(DatabaseError) -> FilePageStore {
    try FilePageStore(
      descriptor: descriptor, lock: lock, path: path, mode: .sharedReader, options: options, fileSystem: fileSystem,
      hugePages: hugePages, owner: self)
  }

  /// For a writer whose turn begins. Any part of the file may hold data now, so none is filled with zeros.
  func followOtherWriter() throws(DatabaseError) {
    try followGrowth()
    extent.withLock { $0 = Extent(filled: size, size: size) }
    if mayHaveHoles, stores != nil, !Self.ensureBlocksAllocated(descriptor, size) { unmap(stores.take()) }
    mayHaveHoles = false
  }

  /// Whether a writer could copy the file to another layer of an overlay, which the mapping would not show.
  var mayBeCopiedUp: Bool { fileSystem == .overlay && fcntl(descriptor, F_GETFL) & O_ACCMODE == O_RDONLY }

  /// Maps the file that a writer has copied up. `followGrowth` must follow.
  func followCopyUp(path: String) throws(DatabaseError) {
    try Overlay.reopen(descriptor, path: path, lock: lock)
    try move(to: size, wanted: FileMapping.share(of: mapping.capacity, size: size))
  }

  /// Remaps the file with a capacity of at least `newSize`, and of `wanted` if there is enough address space.
  private func move(to newSize: UInt64, wanted: UInt64) throws(DatabaseError) {
    let most = FileMapping.addressSpaceLimit.map { FileMapping.limitedShare(grownTo: newSize, limit: $0) } ?? .max
    let new = try FileMapping.reserve(descriptor, size: newSize, wanted: min(wanted, most), writable: stores != nil)
    oldMappings.append(mapping)
    unmap(stores)
    (mapping, stores) = new
    adviseNewMapping()
  }

  func unmapOldMappings() {
    for mapping in oldMappings { unmap(mapping) }
    oldMappings = []
  }

  func truncate(to newSize: UInt64) throws(DatabaseError) {
    guard newSize < size else { return }
    // Under the lock: a truncated folio must be padded again when the file grows.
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
    cache?.resize(to: size)
    if let stores { window?.removeAll(evict: stores.dropPageTables) }
  }

  func close() {
    guard !isClosed else { return }
    isClosed = true
    unmap(stores)
    unmap(mapping)
    unmapOldMappings()
    closeDescriptors()
  }

  func closeDescriptors() {
    guard exchange(&ownsFile, with: false) else { return }
    cache?.close()
    if mode != .immutable { Glibc.close(descriptor) }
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
