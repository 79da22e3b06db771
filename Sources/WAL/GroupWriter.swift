// Durable group writes through pwritev2 or io_uring.
import CNeedletail
import CUring

/// Issues group writes to a real file. Owned by the thread that owns the `WAL`.
protocol GroupWriter: AnyObject {
  var name: String { get }
  var maximumInFlight: Int { get }
  func begin(_ file: LogFile, _ bytes: UnsafeRawBufferPointer, at offset: UInt64, slot: Int) throws(WALError)
  func take(wait: Bool) throws(WALError) -> WriteCompletion?
  func shutdown()
}

/// Uses pwritev2(RWF_DSYNC), so the write is complete when `begin` returns. Proposals that arrive meanwhile still form
/// the next group.
final class SerialGroupWriter: GroupWriter {
  let name: String
  let maximumInFlight = 1
  private let signal: Int32
  private var done: WriteCompletion?

  init(signal: Int32, name: String = "pwritev2") {
    self.signal = signal
    self.name = name
  }

  func begin(_ file: LogFile, _ bytes: UnsafeRawBufferPointer, at offset: UInt64, slot: Int) throws(WALError) {
    let write = DurableWrite(descriptor: file.descriptor, bytes: bytes, offset: offset)
    done = WriteCompletion(slot: slot, result: write.perform())
    nt_signal_raise(signal)
  }

  func take(wait: Bool) throws(WALError) -> WriteCompletion? {
    defer { done = nil }
    return done
  }

  func shutdown() {}
}

/// Uses io_uring, with several durable writes in flight to a registered file. The first write enables the ring, so its
/// thread becomes the ring's single issuer, regardless of which thread opened the log.
///
/// The buffers are not registered. They would take 5 MiB of the 8 MiB of locked memory that a user's processes share.
final class RingGroupWriter: GroupWriter {
  let name = "io_uring"
  let maximumInFlight: Int
  private let ring: UnsafeMutablePointer<io_uring>
  /// The writes in flight, by slot. The log has one more slot for its open group.
  private var writes: [DurableWrite?]
  /// The name of the registered file. Nil before the first write, and permanently if the kernel rejects registration.
  /// Files are compared by name, because descriptors are reused and segment names are not.
  private var registeredFile: String?
  private var registersFiles = true
  private var isEnabled = false
  private var isOpen = true

  init(inFlight: Int, signal: Int32) throws(WALError) {
    maximumInFlight = inFlight
    writes = Array(repeating: nil, count: inFlight + 1)
    ring = .allocate(capacity: 1)
    ring.initialize(to: io_uring())
    var code = nt_wal_ring_probe()
    if code == 0 { code = nt_wal_ring_open(ring, UInt32(inFlight)) }
    if code == 0 {
      code = io_uring_register_eventfd(ring, signal)
      if code < 0 { io_uring_queue_exit(ring) }
    }
    if code < 0 {
      ring.deallocate()
      isOpen = false
      throw .unavailable(path: "io_uring", code: -code)
    }
  }

  deinit {
    guard isOpen else { return }
    io_uring_queue_exit(ring)
    ring.deallocate()
  }

  func begin(_ file: LogFile, _ bytes: UnsafeRawBufferPointer, at offset: UInt64, slot: Int) throws(WALError) {
    guard let base = bytes.baseAddress, let count = UInt32(exactly: bytes.count) else { return }
    if !isEnabled {
      let code = nt_wal_ring_enable(ring)
      if code < 0 { throw .failed("enabling io_uring for", file.name, -code) }
      isEnabled = true
    }
    useFile(file)
    writes[slot] = DurableWrite(descriptor: file.descriptor, bytes: bytes, offset: offset)
    let code = nt_wal_ring_write(
      ring, file.descriptor, registeredFile == file.name ? 1 : 0, base, count, offset, UInt64(slot))
    if code < 0 { throw .failed("write", file.name, -code) }
  }

  /// No write to the previous file is in flight, because the log drains before it switches segments.
  private func useFile(_ file: LogFile) {
    guard registersFiles, registeredFile != file.name else { return }
    if nt_wal_ring_use_file(ring, file.descriptor, registeredFile == nil ? 1 : 0) == 0 {
      registeredFile = file.name
    } else {
      registersFiles = false
      registeredFile = nil
    }
  }

  func take(wait: Bool) throws(WALError) -> WriteCompletion? {
    var tag: UInt64 = 0
    var outcome: Int32 = 0
    let code = nt_wal_ring_take(ring, wait ? 1 : 0, &tag, &outcome)
    if code < 0 { throw .failed("waiting for io_uring in", "the log", -code) }
    guard code > 0 else { return nil }
    let slot = Int(tag)
    return WriteCompletion(slot: slot, result: writes[slot].take()?.finish(afterRing: outcome) ?? Int(outcome))
  }

  func shutdown() {
    guard isOpen else { return }
    isOpen = false
    io_uring_queue_exit(ring)
    ring.deallocate()
  }
}
