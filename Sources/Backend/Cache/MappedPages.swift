// Asks the kernel about the pages of a mapped file, without touching them.

import CNeedletail
import Glibc

/// The kernel silently ends a request at the disk's read-ahead or transfer size, of which this is the least in use.
var requestBytesMax: Int { 128 << 10 }

/// Starts reading mapped bytes from disk, without waiting for them. Returns the number of system calls.
@discardableResult func requestPages(_ start: UnsafeRawPointer, _ count: Int) -> Int {
  let (first, end) = (Int(bitPattern: start) & -Int(getpagesize()), Int(bitPattern: start) + count)
  for piece in stride(from: first, to: end, by: requestBytesMax) {
    madvise(UnsafeMutableRawPointer(bitPattern: piece), min(requestBytesMax, end - piece), MADV_WILLNEED)
  }
  return (end - first + requestBytesMax - 1) / requestBytesMax
}

/// How many of these mapped bytes the page cache holds. Bytes beyond the first 2 MiB count as cached, and so do all if
/// the kernel cannot report them.
func cachedBytes(_ start: UnsafeRawPointer, _ count: Int) -> Int {
  guard nt_may_call(NT_CALL_MINCORE) != 0 else { return count }
  let pageSize = Int(getpagesize())
  let first = Int(bitPattern: start) & -pageSize
  let pages = min((Int(bitPattern: start) - first + count + pageSize - 1) / pageSize, 512)
  return withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 512) { flags in
    guard mincore(UnsafeMutableRawPointer(bitPattern: first), pages * pageSize, flags.baseAddress) == 0 else {
      return count
    }
    return max(0, count - pageSize * flags[..<pages].count { $0 & 1 == 0 })
  }
}
