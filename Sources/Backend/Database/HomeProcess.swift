// Is this still the process that opened the database? A forked child has a copy of all state and the parent's file: what it
// wrote would overwrite the parent's pages, and the parent's writer cannot see its readers.

import Glibc

/// One word that the kernel zeroes in every forked child: asking costs one load, no system call.
package enum HomeProcess {
  private static let wipeOnFork: Int32 = 18  // MADV_WIPEONFORK
  /// Nil where the kernel refuses; then nobody is taken for a child.
  nonisolated(unsafe) private static let word: UnsafeMutablePointer<UInt64>? = {
    let size = sysconf(Int32(_SC_PAGESIZE))
    let page = mmap(nil, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
    guard let page, page != MAP_FAILED, madvise(page, size, wipeOnFork) == 0 else { return nil }
    return page.bindMemory(to: UInt64.self, capacity: 1)
  }()

  /// To be called when a database is opened. Each database keeps the mark: a child that opens one of its own is its home.
  static func mark() -> Mark {
    let life = UInt64(getpid())
    word?.pointee = life
    return Mark(word: word, life: life)
  }

  package struct Mark {
    fileprivate let word: UnsafeMutablePointer<UInt64>?
    fileprivate let life: UInt64
    package var isHere: Bool { word.map { $0.pointee == life } ?? true }
  }
}
