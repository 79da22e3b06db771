// Prepares spare segments and recycles retired ones.
import Glibc
import NeedletailSystem
import Synchronization

/// Spare segments: files that were zero-filled in advance, or retired segments under a new name. A sync of previously
/// written blocks costs half as much as a sync of a fresh extent.
///
/// The log requests a spare with `prepare` and never waits for it. If none is ready, the log uses a merely preallocated
/// file, and switches as soon as a spare is available. Retired segments are renamed oldest first. Each rename is
/// durable before the next one and before the file is reused. A crash therefore leaves a suffix of the log's segments,
/// and never new data under an old name.
///
/// `@unchecked Sendable`: `monitor` protects `spares`, `retiring`, `counter`, `failure`, `wanted` and `stopping`. Only
/// the log's owner uses `thread`. The rest is atomic or never changes after `init`.
final class SegmentPool: @unchecked Sendable {
  struct Spare {
    var name: String
    var isFilled: Bool
  }

  private let device: any LogDevice
  private let segmentSize: UInt64
  private let sparesMax: Int
  private let background: Bool
  private let monitor = Monitor()
  private var spares: [String]
  private var retiring: [(name: String, isReusable: Bool)] = []
  private var counter: UInt64
  /// A failure of the helper thread, other than a full disk while filling. The log throws it on its next call.
  private var failure: WALError?
  /// Checked on every append, without the lock.
  private let hasFailed = Atomic(false)
  /// Whether a spare has been requested.
  private var wanted = false
  private var stopping = false
  private var thread: Thread?

  /// Takes ownership of the spares found in the directory.
  init(
    _ device: any LogDevice, segmentSize: Int, sparesMax: Int, background: Bool, spares: [String], nextNumber: UInt64
  ) {
    self.device = device
    self.segmentSize = UInt64(segmentSize)
    self.sparesMax = sparesMax
    self.background = background
    self.spares = spares
    counter = nextNumber
  }

  /// Starts the helper thread, if `background` is set.
  func start() throws(WALError) {
    guard background, thread == nil else { return }
    do { thread = try Thread("segments") { self.run() } } catch { throw .threadRefused(error.code) }
  }

  /// Stops the helper thread and waits for it to exit.
  func stop() {
    monitor.lock()
    stopping = true
    monitor.signal()
    monitor.unlock()
    thread?.join()
    thread = nil
  }

  /// Throws the helper thread's failure, if any.
  func check() throws(WALError) {
    guard hasFailed.load(ordering: .acquiring) else { return }
    monitor.lock()
    defer { monitor.unlock() }
    if let failure { throw failure }
  }

  /// Whether `take` would return a zero-filled file.
  var isReady: Bool {
    monitor.lock()
    defer { monitor.unlock() }
    return !spares.isEmpty
  }

  /// Requests a spare if there is none. Without a helper thread, it is ready on return unless the disk is full.
  func prepare() throws(WALError) {
    guard sparesMax > 0 else { return }
    monitor.lock()
    wanted = spares.isEmpty
    monitor.signal()
    monitor.unlock()
    if !background { try fillWanted() }
  }

  private func fillWanted() throws(WALError) {
    monitor.lock()
    let isWanted = wanted && spares.isEmpty
    wanted = false
    monitor.unlock()
    guard isWanted else { return }
    do {
      let name = try make(filled: true)
      monitor.lock()
      spares.append(name)
      monitor.unlock()
    } catch WALError.noSpace {
      // Ignore a full disk. The log requests a spare again in its next segment.
    }
  }

  /// Returns an unused segment-sized file: a spare if one is ready, otherwise a newly preallocated file.
  func take() throws(WALError) -> Spare {
    monitor.lock()
    let spare = spares.popLast()
    monitor.unlock()
    if let spare { return Spare(name: spare, isFilled: true) }
    return Spare(name: try make(filled: false), isFilled: false)
  }

  /// Takes back a file from `take` that did not become a segment.
  func giveBack(_ spare: Spare) {
    guard spare.isFilled else {
      // Remove it, so that it holds no space while the disk is full. If that fails, the next open removes it.
      do { try device.remove(spare.name) } catch {}
      return
    }
    monitor.lock()
    spares.append(spare.name)
    monitor.unlock()
  }

  /// Retires segments, oldest first. Without a helper thread, this is complete on return.
  func retire(_ segments: [(name: String, isReusable: Bool)]) throws(WALError) {
    monitor.lock()
    retiring += segments
    monitor.signal()
    monitor.unlock()
    guard !background else { return }
    while let next = nextRetired() { try retireOne(next.name, next.isReusable) }
  }

  /// Removes the spares to free their disk space.
  func drop() throws(WALError) {
    monitor.lock()
    let names = spares
    spares = []
    monitor.unlock()
    if !names.isEmpty { try retire(names.map { (name: $0, isReusable: false) }) }
  }

  private func nextRetired() -> (name: String, isReusable: Bool)? {
    monitor.lock()
    defer { monitor.unlock() }
    return retiring.isEmpty ? nil : retiring.removeFirst()
  }

  private func retireOne(_ name: String, _ isReusable: Bool) throws(WALError) {
    monitor.lock()
    let keep = isReusable && spares.count < sparesMax
    let spare = spareName(counter)
    if keep { counter += 1 }
    monitor.unlock()
    if keep { try device.rename(name, to: spare) } else { try device.remove(name) }
    try device.syncDirectory()
    monitor.lock()
    if keep { spares.append(spare) }
    monitor.unlock()
  }

  private func run() {
    while true {
      monitor.lock()
      while !stopping && retiring.isEmpty && !wanted { monitor.wait() }
      let isOver = stopping
      monitor.unlock()
      if isOver { return }
      do {
        if let next = nextRetired() {
          try retireOne(next.name, next.isReusable)
        } else {
          try fillWanted()
        }
      } catch {
        // Stop the thread: retiring later segments while this one remains would leave a gap in the log.
        fail(error)
        return
      }
    }
  }

  private func fail(_ error: WALError) {
    monitor.lock()
    failure = error
    hasFailed.store(true, ordering: .releasing)
    monitor.unlock()
  }

  private func isStopping() -> Bool {
    monitor.lock()
    defer { monitor.unlock() }
    return stopping
  }

  /// Creates a segment-sized file under a temporary name. A zero-filled file is synced before it is renamed to a spare.
  /// A merely preallocated one keeps its temporary name, so that it is never mistaken for a spare.
  private func make(filled: Bool) throws(WALError) -> String {
    monitor.lock()
    let number = counter
    counter += 1
    monitor.unlock()
    let temporary = fillName(number)
    let file = try device.create(temporary)
    do {
      defer { device.close(file) }
      // On tmpfs, preallocation allocates every page in one long call. The fill does that in steps.
      if !filled || !device.isInMemory { try device.reserve(file, segmentSize) }
      if filled { try fill(file) }
      try device.sync(file)
      guard filled else { return temporary }
      try device.rename(temporary, to: spareName(number))
    } catch {
      // A partial segment is useless, and the disk may be full.
      try? device.remove(temporary)
      throw error
    }
    return spareName(number)
  }

  /// Writes zeros in small chunks. After each, the helper thread pauses for as long as the chunk took, so that it does
  /// not delay the log's own writes or a reactor on the same CPU for long.
  private func fill(_ file: LogFile) throws(WALError) {
    let piece = Int(min(segmentSize, 128 << 10))
    let zeros = UnsafeMutableRawBufferPointer.allocate(byteCount: piece, alignment: blockSize)
    defer { zeros.deallocate() }
    zeros.initializeMemory(as: UInt8.self, repeating: 0)
    device.bypassCache(file)
    var at: UInt64 = 0
    while at < segmentSize && !(background && isStopping()) {
      let begun_ns = monotonicNanoseconds()
      let count = Int(min(UInt64(piece), segmentSize - at))
      try device.write(file, UnsafeRawBufferPointer(rebasing: zeros.prefix(count)), at: at)
      at += UInt64(count)
      // Without O_DIRECT, only the syncs reach the disk.
      if at % (2 << 20) == 0 { try device.sync(file) }
      if background { pauseThread(after_ns: monotonicNanoseconds() - begun_ns) }
    }
    if at < segmentSize { throw .closed }
  }
}
