// The bucket bounds of etcd's histograms. Alerting rules select buckets by these values.

/// Each bound is at least twice the one before it, and none is a power of two.
package struct BucketBounds: Sendable {
  let list_ns: [UInt64]

  package static let none = BucketBounds(list_ns: [])
  package static let diskSync = doubling(from_us: 1_000, count: 14)
  package static let roundTrip = doubling(from_us: 100, count: 16)
  package static let apply = doubling(from_us: 100, count: 20)
  package static let defragmentation = doubling(from_us: 100_000, count: 13)
  package static let snapshotDownload = doubling(from_us: 10_000, count: 17)
  package static let snapshotSave = doubling(from_us: 100_000, count: 10)
  package static let compactionPause = doubling(from_us: 1_000, count: 13)
  package static let compaction = doubling(from_us: 100_000, count: 14)
  package static let handling = BucketBounds(
    list_ns: [5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000].map { (ms: UInt64) in ms * 1_000_000 })

  private static func doubling(from_us first: UInt64, count: UInt64) -> BucketBounds {
    BucketBounds(list_ns: (0..<count).map { (first * 1_000) << $0 })
  }
}
