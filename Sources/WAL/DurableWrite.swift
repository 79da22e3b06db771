// One durable write to the log, and the failures after which it is repeated.
import CNeedletail
import Glibc

struct DurableWrite {
  let descriptor: Int32
  let bytes: UnsafeRawBufferPointer
  let offset: UInt64

  /// Writes with a blocking call. Returns the bytes written or -errno. `EAGAIN` is retried for about a second. That is
  /// safe, unlike a repeated `fsync`, because each attempt writes all bytes again.
  func perform() -> Int {
    guard let base = bytes.baseAddress else { return 0 }
    var pause_us: UInt32 = 1_000
    while true {
      let result = nt_pwrite_dsync(descriptor, base, bytes.count, Int64(clamping: offset))
      guard result == -Int(EAGAIN), pause_us < 1_000_000 else { return result }
      usleep(pause_us)
      pause_us *= 2
    }
  }

  /// The result of a write that io_uring has completed with `outcome`. Some kernels give up on a write that would block,
  /// and a write is cancelled if the thread limit allows no worker for it. Neither is a fault of the disk, so a blocking
  /// call repeats the write.
  func finish(afterRing outcome: Int32) -> Int {
    switch outcome {
    case -EAGAIN, -EINTR, -ECANCELED, 0..<Int32(clamping: bytes.count): perform()
    default: Int(outcome)
    }
  }
}
