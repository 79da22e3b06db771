// Detects a forked child, which must not use an inherited database. The child's writes would overwrite the parent's
// pages, and the parent's writer cannot see the child's readers.

import Glibc
import Synchronization

/// One word that the kernel zeroes in every forked child, so that the test costs one load and no system call.
@usableFromInline package enum HomeProcess {
  private static let wipeOnFork: Int32 = 18  // MADV_WIPEONFORK
  /// If the kernel does not support the flag, forks are not detected.
  /// Atomic, because one thread may open a database while others use theirs.
  nonisolated(unsafe) private static let word: UnsafeMutablePointer<Atomic<UInt64>> = {
    let size = sysconf(Int32(_SC_PAGESIZE))
    let page = mmap(nil, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
    guard let page, page != MAP_FAILED, madvise(page, size, wipeOnFork) == 0 else { return .allocate(capacity: 1) }
    return page.bindMemory(to: Atomic<UInt64>.self, capacity: 1)
  }()

  /// Called when a database is opened. Each database keeps a separate mark, so a forked child can use the databases
  /// that it opens itself.
  static func mark() -> Mark {
    let life = UInt64(getpid())
    word.pointee.store(life, ordering: .relaxed)
    return Mark(word: word, life: life)
  }

  @usableFromInline package struct Mark {
    @usableFromInline let word: UnsafeMutablePointer<Atomic<UInt64>>
    @usableFromInline let life: UInt64
    @inlinable package var isHere: Bool { word.pointee.load(ordering: .relaxed) == life }
  }
}
