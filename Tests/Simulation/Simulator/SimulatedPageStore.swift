// A disk with a page cache, for crash tests.
//
// Writes are visible at once, and durable data is tracked separately. A power cut leaves the durable bytes and any
// subset of later writes, torn at sector boundaries. A process crash leaves the page cache, whose unsynced data a later
// power cut may still lose. Any operation can be made to fail.

import Glibc
import NeedletailBackend

/// Driven by one thread. Unchecked Sendable because `PageStore` requires it.
package final class SimulatedPageStore: PageStore, @unchecked Sendable {
  package enum Operation: Sendable, Equatable {
    case write(offset: UInt64, count: Int)
    case sync
    case grow(from: UInt64, to: UInt64)
    case truncate(from: UInt64, to: UInt64)
  }

  /// How an operation fails.
  package enum Fault: Sendable, Hashable, CaseIterable {
    /// EIO, nothing done.
    case error
    /// ENOSPC, nothing done.
    case noSpace
    /// EIO after the first half was done.
    case partial
    /// A sync reports EIO. Part of its data is on disk. The rest is marked clean in the page cache: it is visible, but
    /// no later sync will write it.
    case lost
  }

  /// Which of the writes since the last sync survive a power cut.
  package enum Survival: Sendable, CaseIterable {
    case none, all, allButLast, onlyLast, half, torn
  }

  private enum Change {
    case write(offset: Int, bytes: [UInt8])
    case grow(to: UInt64)
    case truncate(to: UInt64)
  }

  package static let sector = 512
  package static let poison: UInt8 = 0xDB

  package let capacity: UInt64
  package private(set) var size: UInt64
  private let visible: DiskImage
  private let durable: DiskImage
  private var durableSize: UInt64
  private var pending: [Change]

  /// The number of operations so far. Operations are numbered from 0.
  package private(set) var operations = 0
  /// Faults by operation number.
  package var faults: [Int: Fault] = [:]
  /// Growing beyond this size fails with ENOSPC.
  package var spaceLimit = UInt64.max
  /// Simulates a full copy-on-write disk: a write stores half of its bytes and fails, and the file cannot grow.
  package var isFull = false
  /// Called during each operation. A write or a grow may or may not have reached the disk, and a sync has not begun.
  package var observer: ((Operation) -> Void)?
  /// Overwrites released bytes, as if they were reused and written out at once.
  package var poisonsReleased = false
  package private(set) var rangeSyncs: [Range<UInt64>] = []
  /// Direct reads that had to write their bytes back first.
  package private(set) var readWritebacks = 0
  /// Illegal operations that the engine has attempted.
  package private(set) var violations: [String] = []

  /// An empty disk.
  package convenience init(capacity: UInt64 = 16 << 20) {
    let length = Int(capacity)
    self.init(
      visible: DiskImage(capacity: length, size: 0), durable: DiskImage(capacity: length, size: length), size: 0,
      durableSize: 0)
  }

  private init(
    visible: DiskImage, durable: DiskImage, size: UInt64, durableSize: UInt64, pending: [Change] = []
  ) {
    capacity = UInt64(visible.capacity)
    self.visible = visible
    self.durable = durable
    self.size = size
    self.durableSize = durableSize
    self.pending = pending
  }

  package var base: UnsafeRawPointer { visible.memory }

  // MARK: Operations

  package func write(_ runs: [PageRun]) throws(DatabaseError) {
    var end: UInt64 = 0
    for (i, run) in runs.enumerated() {
      // An unsynced meta page follows the pages of its commit.
      let isMeta = i == runs.count - 1 && run.bytes.starts(with: "NEEDLETL".utf8)
      if run.offset < end, !isMeta { violations.append("runs out of order at \(run.offset)") }
      end = run.offset + UInt64(run.bytes.count)
      guard end <= size else {
        violations.append("write of \(run.bytes.count) bytes at \(run.offset), beyond the end \(size)")
        throw .io(operation: "write", errno: EINVAL, offset: run.offset)
      }
      let fault = begin() ?? (isFull ? .noSpace : nil)
      switch fault {
      case .error: break
      case .noSpace where !isFull: break
      case .partial, .lost, .noSpace:
        let half = run.bytes.count / 2 / Self.sector * Self.sector
        put(UnsafeRawBufferPointer(rebasing: run.bytes[..<half]), at: run.offset)
      case nil: put(run.bytes, at: run.offset)
      }
      observer?(.write(offset: run.offset, count: run.bytes.count))
      if fault == .noSpace { throw .noSpace(bytes: UInt64(run.bytes.count)) }
      if fault != nil { throw .io(operation: "pwritev", errno: EIO, offset: run.offset) }
    }
  }

  private func put(_ bytes: UnsafeRawBufferPointer, at offset: UInt64) {
    visible.write(bytes, at: Int(offset))
    pending.append(.write(offset: Int(offset), bytes: [UInt8](bytes)))
  }

  package func sync() throws(DatabaseError) {
    let fault = begin()
    // Writes by the observer are newer than this sync.
    let count = pending.count
    observer?(.sync)
    if fault == .lost {
      // Persist every other change, starting with the first or the second, so a single write is lost only in some runs.
      for (i, change) in pending[..<count].enumerated() where (i + operations) & 1 == 0 { persist(change) }
      pending.removeSubrange(..<count)
    }
    if fault != nil { throw .io(operation: "fdatasync", errno: fault == .noSpace ? ENOSPC : EIO, offset: 0) }
    for change in pending[..<count] { persist(change) }
    pending.removeSubrange(..<count)
  }

  package func sync(_ run: PageRun) throws(DatabaseError) {
    let fault = begin()
    observer?(.sync)
    if fault != nil { throw .io(operation: "pwritev2", errno: fault == .noSpace ? ENOSPC : EIO, offset: run.offset) }
    func isOfRun(_ change: Change) -> Bool { if case .write(Int(run.offset), _) = change { true } else { false } }
    for change in pending.filter(isOfRun) { persist(change) }
    pending.removeAll(where: isOfRun)
  }

  package func sync(range: Range<UInt64>) throws(DatabaseError) {
    if range.upperBound > size { violations.append("sync of \(range), beyond the end \(size)") }
    let fault = begin()
    rangeSyncs.append(range)
    observer?(.sync)
    // A failed writeback leaves the pages clean, as in `sync()`.
    if fault == .lost { _ = takeWrites(in: range) }
    if fault != nil { throw .io(operation: "msync", errno: fault == .noSpace ? ENOSPC : EIO, offset: range.lowerBound) }
    writeBack(range)
  }

  package func diskBytes(offset: UInt64, count: Int) -> UnsafeRawPointer {
    let range = offset..<offset + UInt64(count)
    let writes = takeWrites(in: range)
    if !writes.isEmpty { readWritebacks += 1 }
    writes.forEach(persist)
    return durable.memory + Int(offset)
  }

  /// A file system persists a truncation before it reuses the blocks. It persists growth only as far as the range needs it.
  private func writeBack(_ range: Range<UInt64>) {
    let isTruncated = pending.contains { if case .truncate = $0 { true } else { false } }
    let changes = pending
    pending = []
    for change in changes {
      switch change {
      case .write(let offset, let bytes):
        let (inside, outside) = Self.split(bytes, at: offset, by: range)
        if let inside { persist(inside) }
        pending += outside
      case .grow(let to):
        persist(.grow(to: isTruncated ? to : min(to, range.upperBound)))
        if to > durableSize { pending.append(change) }
      case .truncate(let to):
        persist(change)
        // Earlier writes beyond the new end are gone.
        _ = takeWrites(in: to..<capacity)
      }
    }
  }

  /// Removes the parts of pending writes that are in `range`.
  private func takeWrites(in range: Range<UInt64>) -> [Change] {
    var taken: [Change] = []
    pending = pending.flatMap { change -> [Change] in
      guard case .write(let offset, let bytes) = change else { return [change] }
      let (inside, outside) = Self.split(bytes, at: offset, by: range)
      if let inside { taken.append(inside) }
      return outside
    }
    return taken
  }

  private static func split(_ bytes: [UInt8], at offset: Int, by range: Range<UInt64>) -> (Change?, [Change]) {
    let whole = offset..<offset + bytes.count
    let inside = (Int(range.lowerBound)..<Int(range.upperBound)).clamped(to: whole)
    guard !inside.isEmpty else { return (nil, [.write(offset: offset, bytes: bytes)]) }
    func part(_ part: Range<Int>) -> Change {
      .write(offset: part.lowerBound, bytes: Array(bytes[part.lowerBound - offset..<part.upperBound - offset]))
    }
    let outside = [whole.lowerBound..<inside.lowerBound, inside.upperBound..<whole.upperBound]
    return (part(inside), outside.filter { !$0.isEmpty }.map(part))
  }

  package func attainableSize() -> UInt64 { min(capacity, spaceLimit) }

  package func grow(to newSize: UInt64) throws(DatabaseError) {
    guard newSize > size else { return }
    guard newSize <= capacity else { throw .noSpace(bytes: newSize - size) }
    let fault = begin()
    guard newSize <= spaceLimit, !isFull, fault != .noSpace else { throw .noSpace(bytes: newSize - size) }
    if fault == .error || fault == .lost { throw .io(operation: "fallocate", errno: EIO, offset: size) }
    let old = size
    extend(to: fault == .partial ? size + (newSize - size) / 2 : newSize)
    observer?(.grow(from: old, to: newSize))
    if fault != nil { throw .io(operation: "fallocate", errno: EIO, offset: old) }
  }

  package func restateSize() {
    let isPending = pending.contains { if case .write = $0 { false } else { true } }
    if !isPending, size > durableSize { pending.append(.grow(to: size)) }
  }

  private func extend(to newSize: UInt64) {
    size = newSize
    visible.protect(beyond: Int(newSize))
    pending.append(.grow(to: newSize))
  }

  package func truncate(to newSize: UInt64) throws(DatabaseError) {
    guard newSize < size else { return }
    let fault = begin()
    let old = size
    if fault == nil || fault == .partial {
      visible.clear(from: Int(newSize))
      size = newSize
      visible.protect(beyond: Int(newSize))
      pending.append(.truncate(to: newSize))
    }
    observer?(.truncate(from: old, to: newSize))
    if fault != nil { throw .io(operation: "ftruncate", errno: EIO, offset: newSize) }
  }

  package func release(offset: UInt64, count: UInt64) {
    guard poisonsReleased else { return }
    visible.fill(Self.poison, at: Int(offset), count: Int(count))
    let bytes = [UInt8](repeating: Self.poison, count: Int(count))
    // Write the poison to disk now, and also queue it so that it overwrites any pending writes.
    durable.fill(Self.poison, at: Int(offset), count: Int(count))
    pending.append(.write(offset: Int(offset), bytes: bytes))
  }

  package func close() {}

  private func begin() -> Fault? {
    operations += 1
    return faults[operations - 1]
  }

  private func persist(_ change: Change) {
    switch change {
    case .grow(let to): durableSize = max(durableSize, to)
    case .truncate(let to):
      durable.clear(from: Int(to))
      durableSize = to
    case .write(let offset, let bytes): bytes.withUnsafeBytes { durable.write($0, at: offset) }
    }
  }

  // MARK: Crashes

  /// The disk after a power cut now.
  package func powerCut(
    _ survival: Survival, using random: inout some RandomNumberGenerator
  ) -> SimulatedPageStore {
    let (newSize, sizeChanges) = sizeAfterPowerCut(survival, using: &random)
    let image = durable.copy(size: Int(newSize), edge: durable.capacity)
    var sizeChange = 0
    for (i, change) in pending.enumerated() {
      guard case .write(let offset, let bytes) = change else {
        sizeChange += 1
        if case .truncate(let to) = change, sizeChange <= sizeChanges { image.clear(from: Int(to)) }
        continue
      }
      let isLast = i == pending.count - 1
      let keeps: Bool
      switch survival {
      case .none: keeps = false
      case .all: keeps = true
      case .allButLast: keeps = !isLast
      case .onlyLast: keeps = isLast
      case .half: keeps = Bool.random(using: &random)
      case .torn: keeps = true
      }
      // Bytes beyond the end are lost, even if the file grows again.
      guard keeps, offset < Int(newSize) else { continue }
      bytes[..<min(bytes.count, Int(newSize) - offset)].withUnsafeBytes { bytes in
        guard survival == .torn else { return image.write(bytes, at: offset) }
        for start in stride(from: 0, to: bytes.count, by: Self.sector) where Bool.random(using: &random) {
          let end = min(bytes.count, start + Self.sector)
          image.write(UnsafeRawBufferPointer(rebasing: bytes[start..<end]), at: offset + start)
        }
      }
    }
    return SimulatedPageStore(
      visible: image.copy(size: Int(newSize), edge: Int(newSize)), durable: image, size: newSize, durableSize: newSize)
  }

  /// Chooses the size on disk: any size since the last sync, or one in the middle of a grow. Also returns the number of
  /// size changes that led to it.
  private func sizeAfterPowerCut(
    _ survival: Survival, using random: inout some RandomNumberGenerator
  ) -> (size: UInt64, changes: Int) {
    if survival == .none { return (durableSize, 0) }
    var sizes: [(size: UInt64, changes: Int)] = [(durableSize, 0)]
    for change in pending {
      let last = sizes[sizes.count - 1]
      switch change {
      case .grow(let to):
        let part = (to - last.size) * UInt64.random(in: 1...7, using: &random) / 8 & ~4095
        sizes += [(last.size + part, last.changes + 1), (to, last.changes + 1)]
      case .truncate(let to): sizes.append((to, last.changes + 1))
      case .write: break
      }
    }
    if survival == .all { return sizes[sizes.count - 1] }
    return sizes.randomElement(using: &random) ?? sizes[0]
  }

  /// The disk after the process is killed now. No data is lost, and none becomes durable.
  package func processCrash() -> SimulatedPageStore {
    SimulatedPageStore(
      visible: visible.copy(size: Int(size), edge: Int(size)),
      durable: durable.copy(size: durable.capacity, edge: durable.capacity), size: size, durableSize: durableSize,
      pending: pending)
  }

  /// The file's visible bytes.
  package func bytes(at offset: Int, count: Int) -> [UInt8] {
    Array(UnsafeRawBufferPointer(start: visible.memory + offset, count: count))
  }

  /// Overwrites bytes without the engine's knowledge, on disk and in the cache.
  package func damage(_ bytes: [UInt8], at offset: Int) {
    bytes.withUnsafeBytes {
      visible.write($0, at: offset)
      durable.write($0, at: offset)
    }
  }

  /// Overwrites bytes on disk only. The cache keeps the correct bytes.
  package func damageDisk(_ bytes: [UInt8], at offset: Int) { bytes.withUnsafeBytes { durable.write($0, at: offset) } }
}
