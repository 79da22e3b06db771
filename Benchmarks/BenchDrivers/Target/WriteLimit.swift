// How much a run may write to a target: half of the free quota, or `--max-write-bytes`, whichever allows less. If
// the target reports no quota, `--max-write-bytes` alone applies, and without that flag a quota of 2 GiB is assumed.
//
// The limit is computed once, from an upper estimate of what a put stores. Polling the target's size would disturb the
// measurement, and etcd reports its size only after a batch is committed.

package struct WriteLimit {
  /// The most bytes of keys and values, and the most that the target may need to store them. Both include the load.
  var sentMax = Int.max
  var storedMax = Int.max
  /// The origin of the limit, for messages.
  package let source: String
  package let remedy: String

  private static let assumedQuota = 2 << 30
  /// The bytes of the quota that are always left free. Stores allocate whole pages, so a few small puts can take more
  /// than their estimate.
  private static let reserve = 256 << 10

  /// Throws if the limit does not allow loading `records` records.
  package static func plan(_ space: TargetSpace, maxWriteBytes: Int?, records: Int) throws -> WriteLimit {
    if space.hasNoSpaceAlarm {
      throw BenchError("the target has a NOSPACE alarm; free some space and disarm the alarm first")
    }
    let bytes = (0..<UInt64(records)).reduce(0) { $0 + Record.length(of: $1) }
    let explicit = maxWriteBytes.map {
      WriteLimit(
        sentMax: $0, source: "--max-write-bytes \(readable(bytes: $0))", remedy: "raise --max-write-bytes")
    }
    var limit: WriteLimit
    switch space.quota {
    case .bytes(let quota):
      let half = halfOfFree(
        space, quota: quota, records: records, "quota of \(readable(bytes: quota))",
        remedy: space.keepsHistory ? "compact and defragment the target, or raise its quota" : "raise maxmemory")
      limit = explicit.flatMap { $0.remainingPuts() < half.remainingPuts() ? $0 : nil } ?? half
      (limit.sentMax, limit.storedMax) = (maxWriteBytes ?? .max, half.storedMax)
    case .unknown:
      let name = "assumed quota of \(readable(bytes: assumedQuota))"
      limit =
        explicit ?? halfOfFree(space, quota: assumedQuota, records: records, name, remedy: "set --max-write-bytes")
    case .unlimited:
      // Apply a limit even without a quota, because the target's disk and memory are finite.
      let source = "\(readable(bytes: assumedQuota / 2)), because the target has no quota"
      let stored = storedMax(within: assumedQuota / 2, space, records: records)
      limit = explicit ?? WriteLimit(storedMax: stored, source: source, remedy: "set --max-write-bytes")
    }
    guard limit.allows(puts: records, bytes: bytes) else {
      throw BenchError(
        "cannot load \(records) records of \(Record.length) bytes: the write limit is \(limit.source); "
          + "lower --n or \(limit.remedy)")
    }
    return limit
  }

  private static func halfOfFree(
    _ space: TargetSpace, quota: Int, records: Int, _ name: String, remedy: String
  ) -> WriteLimit {
    let free = max(0, quota - space.usedBytes)
    return WriteLimit(
      storedMax: storedMax(within: min(free / 2, free - reserve), space, records: records),
      source: "half of the \(readable(bytes: free)) free in the \(name)", remedy: remedy)
  }

  private static func storedMax(within bytes: Int, _ space: TargetSpace, records: Int) -> Int {
    guard space.keepsHistory else { return bytes >= stored(records, records * Record.length) ? .max : 0 }
    // Deleting the records at the end adds a tombstone for each.
    return max(0, bytes - stored(records, records * Record.keyLength))
  }

  /// 64 bytes allow for the metadata of a revision, and the factor for partly filled pages.
  private static func stored(_ puts: Int, _ bytes: Int) -> Int { (bytes + 64 * puts) * 3 / 2 }

  func allows(puts: Int, bytes: Int) -> Bool { bytes <= sentMax && Self.stored(puts, bytes) <= storedMax }

  /// For records of the mean length.
  package func remainingPuts(after puts: Int = 0, bytes: Int = 0) -> Int {
    min((sentMax - bytes) / Record.length, (storedMax - Self.stored(puts, bytes)) / Self.stored(1, Record.length))
  }
}
