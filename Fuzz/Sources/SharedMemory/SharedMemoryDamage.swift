// Mutates a -shm file. Most of its 1 MiB is never read, so the mutations aim at the words of `SharedMemory`'s layout.

import Glibc

@testable import NeedletailBackend

enum SharedMemoryDamage {
  /// Byte offsets, and the number of words there.
  private static let regions: [(start: Int, words: Int)] =
    [
      (0, 8), (8 * SharedMemory.Word.current.rawValue, 3), (8 * SharedMemory.Word.protectedBefore.rawValue, 4),
      // The bitmaps of blocks, the writer's process and the first block records.
      (256, 4), (1024, 4), (512, 5), (12288, 24),
      // The first slot of the first two blocks.
      (SharedMemory.headerBytes, 10), (SharedMemory.headerBytes + SharedMemory.blockSlots * ReaderTable.stride, 10),
    ]
    // Each descriptor's fields, roots and labels.
    + [4096, 8192].flatMap { [($0, 5), ($0 + 128, 4), ($0 + 1024, 8)] }

  static func apply(to path: String, isInUse: Bool, _ input: inout Input) {
    let file = open(path, O_RDWR | O_CLOEXEC)
    // A failed open may have removed the file.
    guard file >= 0 else { return }
    defer { close(file) }
    let region = input.pick(regions)
    let offset = off_t(region.start + 8 * (Int(input.byte()) % region.words))
    var word: UInt64 = 0
    _ = pread(file, &word, 8, offset)
    switch input.byte() & 7 {
    case 0, 1: word ^= 1 << UInt64(input.byte() & 63)
    case 2, 3: word &+= UInt64(truncatingIfNeeded: Int8(truncatingIfNeeded: input.byte()))
    case 4: word = input.number(8)
    // Truncating a file that a process has mapped raises SIGBUS there, which no library can prevent.
    case 5 where !isInUse: return _ = ftruncate(file, offset + off_t(input.byte() & 7))
    default: word = input.anyNumber()
    }
    precondition(pwrite(file, &word, 8, offset) == 8, "cannot write \(path): errno \(errno)")
  }
}
