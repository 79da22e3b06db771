// Ends a time slice of a scan that waits for the disk, so that other reads get its thread. A record count bounds the duration of a slice only while
// the records are in memory.
import CNeedletail
import NeedletailBackend

struct DiskTimeSlice {
  /// Records read between clock checks. A slice reads at least this many, so a range always makes progress.
  static var records: Int { 8 }
  private static var slice_ns: UInt64 { 50_000_000 }

  private var deadline_ns = nt_nanoseconds() + DiskTimeSlice.slice_ns
  private let reads = ThreadReads()

  /// True if the slice has used up its time and has read from the disk. A CPU-bound slice continues.
  mutating func isOver() -> Bool {
    let now = nt_nanoseconds()
    guard now >= deadline_ns else { return false }
    deadline_ns = now + Self.slice_ns
    return ThreadReads() != reads
  }
}
