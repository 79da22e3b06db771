// Remembers how gets reached their keys. A hint chooses among children whose separators share the key's head, and
// locates the record, so that a get compares one key and waits for its leaf once. CDescent/hints.h has its fields.
//
// A hint never decides a result (see lookups.c), so writers invalidate no hints, and any thread may write them.

import CDescent
import Glibc
import Synchronization

/// Trivial handle to a database's table for gets or for seeks. Each tree that is read often gets a region of buckets in it.
struct RecordHints: @unchecked Sendable {
  private struct Region: ~Copyable {
    /// The first bucket in the high half, and the number of buckets in the low half.
    let extent = Atomic<UInt64>(0)
    /// The most entries for which the region is kept.
    let entriesMax = Atomic<UInt64>(0)
    /// The most entries of the other trees whose regions overlap this one.
    let foreignEntries = Atomic<UInt64>(0)
    /// The gets that have asked for a larger region. A lost increment only delays it.
    let requests = Atomic<UInt64>(0)

    var buckets: Range<UInt64> {
      let extent = extent.load(ordering: .relaxed)
      return extent >> 32..<extent >> 32 + extent & 0xffff_ffff
    }
  }

  typealias Buckets = (start: UnsafeMutableRawPointer?, count: UInt64)

  /// Each tree's region, followed by `next` and `end`.
  private let regions: UnsafeMutablePointer<Region>
  /// The bucket at which the next region begins.
  private var next: UnsafeMutablePointer<Region> { regions + treesMax }
  /// The bucket at which the table's writable part ends.
  private var end: UnsafeMutablePointer<Region> { regions + treesMax + 1 }
  let table: UnsafeMutableRawPointer

  static var byteCount: Int { 30 << 20 }
  private static var bucketsMax: UInt64 { UInt64(byteCount / NT_BUCKET_BYTES) }
  /// Entries for each bucket of eight hints. In a `new` region 1% of them find no word, and in a `full` one 9%. Beyond
  /// `useless`, too few keys have a hint to pay for the hashing.
  private static var load: (new: UInt64, full: UInt64, useless: UInt64) { (4, 7, 32) }
  /// The first regions have small pages, up to this size in all, so that a small database takes little memory.
  private static var smallPageBytes: Int { 512 << 10 }

  /// Under `ulimit -v`, the table must not take more address space than the file.
  static func suit(fileSize: UInt64) -> Bool { fileSize >= byteCount || FileMapping.addressSpaceLimit == nil }

  /// Memory is committed as regions are used. Nil if address space is short, which disables hints.
  init?(fileSize: UInt64) {
    guard let memory = try? Allocation.reserve(Self.byteCount) else { return nil }
    // With small pages, most hints of a large table would cause a TLB miss. A get must make no system call, so advise now.
    madvise(memory + Self.smallPageBytes, Self.byteCount - Self.smallPageBytes, MADV_HUGEPAGE)
    table = memory
    regions = .allocate(capacity: treesMax + 2)
    for i in 0..<treesMax + 2 { (regions + i).initialize(to: Region()) }
    cover(fileSize: fileSize)
  }

  /// Makes enough of the table writable for a file of that size, if memory allows. An entry takes at least 14 bytes in
  /// the file and 8 in its region. The rest is for the regions that the trees have outgrown.
  func cover(fileSize: UInt64) {
    let (wanted, huge) = (2 * Int(min(fileSize, UInt64(Self.byteCount))), FileMapping.alignment)
    let small = wanted <= Self.smallPageBytes / 2 ? Self.smallPageBytes / 2 : Self.smallPageBytes
    let bytes = wanted <= small ? small : min(Self.byteCount, (wanted / huge + 2) * huge)
    let buckets = UInt64(bytes / NT_BUCKET_BYTES)
    // Hints are optional, so they never take the process's last memory.
    guard buckets > end.pointee.extent.load(ordering: .relaxed),
      MemoryLimit.data == nil || Allocation.hasRoom(2 * bytes),
      (try? Allocation.makeWritable(table, bytes: bytes)) != nil
    else { return }
    end.pointee.extent.max(buckets, ordering: .releasing)
  }

  func free() {
    munmap(table, Self.byteCount)
    regions.deallocate()
  }

  /// The buckets of a tree with that many entries, for `gets` gets. There are none until the tree has been read often.
  @inline(__always) func buckets(of tree: TreeID, entries: UInt64, gets: Int) -> Buckets {
    settledBuckets(of: tree, entries: entries) ?? buckets(in: request(regions + Int(tree.raw), entries, gets))
  }

  /// The same without a call. Nil if gets must still ask for a region.
  @inline(__always) func settledBuckets(of tree: TreeID, entries: UInt64) -> Buckets? {
    guard _fastPath(entries <= regions[Int(tree.raw)].entriesMax.load(ordering: .relaxed)) else {
      return entries > Self.bucketsMax * Self.load.useless ? (table, 0) : nil
    }
    return buckets(in: regions[Int(tree.raw)].extent.load(ordering: .relaxed))
  }

  @inline(__always) private func buckets(in extent: UInt64) -> Buckets {
    (table + Int(extent >> 32) &* NT_BUCKET_BYTES, extent & 0xffff_ffff)
  }

  /// The most keys of other trees that have hints in a tree's buckets.
  @inline(__always) func foreignKeys(of tree: TreeID) -> UInt64 {
    regions[Int(tree.raw)].foreignEntries.load(ordering: .relaxed)
  }

  /// Assigns a new region after one get for every 512 bytes of it, so that a short program does not pay for its memory.
  @inline(never) private func request(_ region: UnsafeMutablePointer<Region>, _ entries: UInt64, _ gets: Int) -> UInt64
  {
    let bucketsMax = end.pointee.extent.load(ordering: .acquiring)
    guard bucketsMax > 0, entries <= bucketsMax * Self.load.useless else { return 0 }
    let buckets = min(entries / Self.load.new + 1, bucketsMax)
    let requests = region.pointee.requests.load(ordering: .relaxed) + UInt64(gets)
    let isDue = requests > 16 + buckets / UInt64(512 / NT_BUCKET_BYTES)
    region.pointee.requests.store(isDue ? 0 : requests, ordering: .relaxed)
    if isDue {
      let load = buckets < Self.bucketsMax ? Self.load.full : Self.load.useless
      region.pointee.entriesMax.store(max(entries, buckets * load), ordering: .relaxed)
      region.pointee.extent.store(allocate(buckets, of: bucketsMax) << 32 | buckets, ordering: .relaxed)
      countForeignEntries()
    }
    return region.pointee.extent.load(ordering: .relaxed)
  }

  /// Gets empty the buckets that have more hints than keys. They must not take another tree's hints for stale ones.
  private func countForeignEntries() {
    for i in 0..<treesMax where !regions[i].buckets.isEmpty {
      var entries: UInt64 = 0
      for other in 0..<treesMax where other != i && regions[other].buckets.overlaps(regions[i].buckets) {
        entries += regions[other].entriesMax.load(ordering: .relaxed)
      }
      regions[i].foreignEntries.store(entries, ordering: .relaxed)
    }
  }

  /// Returns the first of the buckets. At the table's end, or in a race, regions overlap and share their buckets.
  private func allocate(_ buckets: UInt64, of bucketsMax: UInt64) -> UInt64 {
    var first = next.pointee.extent.load(ordering: .relaxed)
    if Int(first + buckets) * NT_BUCKET_BYTES > Self.smallPageBytes {
      first = max(first, UInt64(FileMapping.alignment / NT_BUCKET_BYTES))
    }
    if first + buckets > bucketsMax { first = 0 }
    next.pointee.extent.store(first + buckets, ordering: .relaxed)
    return first
  }
}
