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
  var missing = 0
  withCachedPages(start, count) { cached in missing = cached.flags.count { $0 & 1 == 0 } << cached.shift }
  return max(0, count - missing)
}

/// The kernel's report on the memory pages of some mapped bytes.
struct CachedPages {
  fileprivate let flags: UnsafeBufferPointer<UInt8>
  fileprivate let shift: Int

  /// One bit for each of up to 32 pages of the database that is not wholly cached. The bytes must begin at a memory page.
  func missing(_ count: Int, from first: Int, shift pageShift: Int) -> UInt32 {
    func flags(_ first: Int, _ count: Int) -> UnsafeBufferPointer<UInt8> {
      .init(rebasing: self.flags[(first << pageShift) >> shift...((first + count) << pageShift - 1) >> shift])
    }
    guard flags(first, count).reduce(1, &) == 0 else { return 0 }
    return (0..<count).reduce(0) { $0 | UInt32(~flags(first + $1, 1).reduce(1, &) & 1) << $1 }
  }
}

/// Calls `body` with the report on at most 512 pages, unless the kernel cannot give it.
@inline(__always) func withCachedPages(_ start: UnsafeRawPointer, _ count: Int, _ body: (CachedPages) -> Void) {
  guard nt_may_call(NT_CALL_MINCORE) != 0 else { return }
  let pageSize = Int(getpagesize())
  let (first, offset) = (Int(bitPattern: start) & -pageSize, Int(bitPattern: start) & (pageSize - 1))
  let pages = min((offset + count + pageSize - 1) / pageSize, 512)
  withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 512) { flags in
    guard mincore(UnsafeMutableRawPointer(bitPattern: first), pages * pageSize, flags.baseAddress) == 0 else { return }
    body(CachedPages(flags: .init(rebasing: flags[..<pages]), shift: pageSize.trailingZeroBitCount))
  }
}
