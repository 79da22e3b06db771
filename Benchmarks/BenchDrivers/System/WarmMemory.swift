// Prefaults free memory before a write test.
//
// A virtual machine may return free memory to its host in blocks of 2 MiB. The first touch of such a block takes
// milliseconds (8 ms measured, ten times the cost of writing it). That cost would fall on whichever engine touches the
// block first. So as much memory as the test may need is touched and freed beforehand.
import Glibc
import NeedletailBackend

enum WarmMemory {
  /// Touches and frees `bytes` of memory, but at most half of the free memory and a quarter of a cgroup's limit.
  static func touch(bytes: Int) {
    let free = FreeMemory.all.map(\.bytes).min() ?? 0
    let length = min(bytes, free / 2, Int(MemoryLimit.forAllocation / 4)) & ~((2 << 20) - 1)
    guard length > 0 else { return }
    let flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE
    guard let memory = mmap(nil, length, PROT_READ | PROT_WRITE, flags, -1, 0), memory != MAP_FAILED else { return }
    madvise(memory, length, 14)  // MADV_HUGEPAGE
    for offset in stride(from: 0, to: length, by: 4096) {
      memory.storeBytes(of: 1, toByteOffset: offset, as: UInt8.self)
    }
    munmap(memory, length)
  }
}
