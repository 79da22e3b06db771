// Maps a file, reserving address space for its maximum size while there is plenty.
//
// The first databases of a process therefore never move. Later ones reserve little, and a file that outgrows its
// reservation is remapped (`FilePageStore`). 47 address bits hold only 64 files of 1 TiB, each mapped for reading and
// for writing.

import Glibc
import Synchronization

/// A shared mapping of a file. Its owner unmaps it.
struct FileMapping {
  let address: UnsafeMutableRawPointer
  let capacity: UInt64
  let isWritable: Bool

  /// A 2 MiB-aligned mapping lets the kernel map the page cache's large folios as huge pages.
  static let alignment = 2 << 20

  /// Maps `capacity` bytes, a multiple of `alignment`, which may exceed the file's size. Throws `reservation`.
  init(_ descriptor: Int32, capacity: UInt64, writable: Bool, offset: Int = 0) throws(DatabaseError) {
    // Reserve enough to align, map the file over the aligned part, and unmap the rest.
    let length = Int(capacity) + Self.alignment
    guard let reserved = mmap(nil, length, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0),
      reserved != MAP_FAILED
    else { throw .reservation(bytes: capacity, errno: errno) }
    let aligned = (Int(bitPattern: reserved) + Self.alignment - 1) & ~(Self.alignment - 1)
    let mapped = mmap(
      UnsafeMutableRawPointer(bitPattern: aligned), Int(capacity), writable ? PROT_READ | PROT_WRITE : PROT_READ,
      MAP_SHARED | MAP_NORESERVE | MAP_FIXED, descriptor, offset)
    guard let mapped, mapped != MAP_FAILED else {
      let cause = errno
      munmap(reserved, length)
      throw .reservation(bytes: capacity, errno: cause)
    }
    madvise(mapped, Int(capacity), MADV_DONTDUMP)
    let before = aligned - Int(bitPattern: reserved)
    if before > 0 { munmap(reserved, before) }
    munmap(mapped + Int(capacity), Self.alignment - before)
    address = mapped
    (self.capacity, isWritable) = (capacity, writable)
    Self.total.add(capacity, ordering: .relaxed)
  }

  func unmap() {
    munmap(address, Int(capacity))
    Self.total.subtract(capacity, ordering: .relaxed)
  }

  /// The folio stays in the page cache, and stays dirty.
  func dropPageTables(ofFolio number: Int) {
    precondition(UInt64(number * Self.alignment) < capacity)
    madvise(address + number * Self.alignment, Self.alignment, MADV_DONTNEED)
  }

  /// The total size of this process's file mappings.
  private static let total = Atomic<UInt64>(0)
  /// While `total` stays below `plenty`, a database reserves its maximum size. After that it reserves `little`, or four
  /// times its size. Tests lower both.
  static let plenty = Atomic<UInt64>(32 << 40)
  static let little = Atomic<UInt64>(4 << 30)

  /// The initial reservation of a database that may grow to `wanted` bytes.
  static func share(of wanted: UInt64, size: UInt64) -> UInt64 {
    let taken = total.load(ordering: .relaxed)
    let plenty = plenty.load(ordering: .relaxed)
    if taken < plenty, wanted <= (plenty - taken) / 2 { return wanted }
    return min(wanted, max(little.load(ordering: .relaxed), 4 * min(size, largest / 4)))
  }

  /// The largest initial reservation under `ulimit -v`. The program and its other databases need the rest.
  static func limitedShare(size: UInt64, readOnly: Bool) -> UInt64 {
    readOnly ? size : min(size, largest) / 4 * 5 + UInt64(2 * alignment)
  }

  /// The largest reservation under `ulimit -v` for a file that has outgrown its mapping. A large file gets more
  /// headroom and so is remapped less often, because its old mappings may have to stay.
  static func limitedShare(grownTo size: UInt64, limit: UInt64) -> UInt64 {
    min(size, largest / 4) * (size < limit / 16 ? 2 : 4)
  }

  /// Maps a file of `size` bytes with a capacity of `wanted`, or less if address space is short: some CPUs have only 39
  /// address bits, and some processes have a limit. If `writable`, also tries to map it a second time for writing.
  static func reserve(
    _ descriptor: Int32, size: UInt64, wanted: UInt64, writable: Bool
  ) throws(DatabaseError) -> (reads: FileMapping, writes: FileMapping?) {
    guard size <= largest else { throw .reservation(bytes: size, errno: EFBIG) }
    let least = max(aligned(size + UInt64(alignment) - 1), UInt64(alignment))
    var capacity = max(least, aligned(min(wanted, largest, (addressSpaceLimit ?? .max) / 2)))
    while true {
      do throws(DatabaseError) {
        let reads = try FileMapping(descriptor, capacity: capacity, writable: false)
        guard writable else { return (reads, nil) }
        if let writes = try? FileMapping(descriptor, capacity: capacity, writable: true) {
          return (reads, writes)
        }
        // Do without the writable mapping rather than leave the file too little space to grow.
        guard capacity > smallest, capacity / 2 >= 2 * least else { return (reads, nil) }
        reads.unmap()
      } catch {
        guard capacity > least else { throw error }
      }
      capacity = max(least, aligned(capacity / 2))
    }
  }

  private static let largest: UInt64 = 1 << 62
  private static let smallest: UInt64 = 16 << 30
  static func aligned(_ bytes: UInt64) -> UInt64 { bytes & ~UInt64(alignment - 1) }

  static var addressSpaceLimit: UInt64? {
    var limit = rlimit()
    guard getrlimit(__rlimit_resource_t(RLIMIT_AS.rawValue), &limit) == 0, limit.rlim_cur != UInt64.max else {
      return nil
    }
    return UInt64(limit.rlim_cur)
  }
}
