import Glibc
import NeedletailThreads
import Synchronization

/// Spare segments: filled with zeros ahead of need, or retired segments under a new name. Writing into blocks that were
/// written before costs half of what a fresh extent costs at every sync.
///
/// The log says when it wants a spare (`prepare`), and never waits for it: when none is ready it takes a file whose blocks
/// are only reserved, and changes over as soon as there is a better one. Retired segments are renamed oldest first, each rename durable before the next and before the file
/// is written again: so a crash leaves the log a suffix of its segments, and no old name over new bytes.
///
/// `@unchecked Sendable`: `spares`, `retiring`, `counter`, `failure`, `wanted`, `stopping` are touched under `monitor`
/// only, the rest never changes after init.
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
  /// A background failure that is no mere lack of space; the log throws it at its next call.
  private var failure: WALError?
  /// Asked for each entry, without the lock.
  private let hasFailed = Atomic(false)
  /// Whether a spare is to be filled where there is none.
  private var wanted = false
  private var stopping = false
  private var thread: Thread?

  /// Takes over the spares found in the directory.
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

  /// Starts the helper thread, if there is to be one.
  func start() throws(WALError) {
    guard background, thread == nil else { return }
    do { thread = try Thread("segments") { self.run() } } catch { throw .threadRefused(error.code) }
  }

  /// Stops the helper thread, after what it is doing.
  func stop() {
    monitor.lock()
    stopping = true
    monitor.signal()
    monitor.unlock()
    thread?.join()
    thread = nil
  }

  /// The failure of the helper thread, if any.
  func check() throws(WALError) {
    guard hasFailed.load(ordering: .acquiring) else { return }
    monitor.lock()
    defer { monitor.unlock() }
    if let failure { throw failure }
  }

  /// Whether `take` would give a filled file.
  var isReady: Bool {
    monitor.lock()
    defer { monitor.unlock() }
    return !spares.isEmpty
  }

  /// Has a spare filled where there is none. Without a helper thread it is there on return, if the disk has room.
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
      // The log asks again with its next segment.
    }
  }

  /// A file of the segment's size that is nobody's: filled if one is ready, else reserved now.
  func take() throws(WALError) -> Spare {
    monitor.lock()
    let spare = spares.popLast()
    monitor.unlock()
    if let spare { return Spare(name: spare, isFilled: true) }
    return Spare(name: try make(filled: false), isFilled: false)
  }

  /// Takes back a file that no segment was made of.
  func giveBack(_ spare: Spare) {
    guard spare.isFilled else {
      // It keeps no room from others while the disk is full. What stays goes when the log is opened.
      do { try device.remove(spare.name) } catch {}
      return
    }
    monitor.lock()
    spares.append(spare.name)
    monitor.unlock()
  }

  /// Gives segments back, oldest first. Without a helper thread they are retired on return.
  func retire(_ segments: [(name: String, isReusable: Bool)]) throws(WALError) {
    monitor.lock()
    retiring += segments
    monitor.signal()
    monitor.unlock()
    guard !background else { return }
    while let next = nextRetired() { try retireOne(next.name, next.isReusable) }
  }

  /// Gives the spares' room to others.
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
        // Going on with the next segment would leave a gap in the log.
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

  /// Makes a file of the segment's size under a temporary name. A filled one is durable before it is called a spare;
  /// one that is only reserved keeps its temporary name, so that an unused one is not taken for a spare later.
  private func make(filled: Bool) throws(WALError) -> String {
    monitor.lock()
    let number = counter
    counter += 1
    monitor.unlock()
    let temporary = fillName(number)
    let file = try device.create(temporary)
    do {
      defer { device.close(file) }
      // In memory, a reservation allocates every page in one long call. The fill does that in steps.
      if !filled || !device.isInMemory { try device.reserve(file, segmentSize) }
      if filled { try fill(file) }
      try device.sync(file)
      guard filled else { return temporary }
      try device.rename(temporary, to: spareName(number))
    } catch {
      // Half a segment is of no use, and the disk may be full.
      try? device.remove(temporary)
      throw error
    }
    return spareName(number)
  }

  /// Writes zeros in small pieces. The helper thread pauses after each for as long as it took, so that the log's own writes and
  /// a reactor on the same CPU do not wait for long.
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
