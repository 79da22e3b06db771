// Checks whether all keys attached to a lease are within given intervals. It counts the keys by rank instead of
// scanning them, because there may be a million.
//
// Keys that version 1 commands stored in the long form (see LeaseRecord.swift) are compared by their stored prefix,
// which is about a thousand bytes long.
import NeedletailBackend
import NeedletailSystem

extension TreeView {
  /// For a `lease` tree. `bounds` alternates the inclusive start and the exclusive end of each interval, in key order.
  /// The last interval may have no end. O(intervals · log n).
  func leasedKeys(of id: Int64, areWithin bounds: [[UInt8]]) throws(MVCCError) -> Bool {
    var name = OutBuffer()
    defer { name.free() }
    func place(_ key: [UInt8]) throws(MVCCError) -> UInt64 {
      LeaseName.build(id, in: &name)
      key.withUnsafeBytes { name.append($0) }
      return try position(of: name.bytes)
    }
    // The attached keys are between this lease's record and the next lease's.
    let first = try place([0])
    let last: UInt64
    if id == -1 {
      last = count
    } else {
      LeaseName.build(id &+ 1, in: &name)
      last = try position(of: name.bytes)
    }
    var within: UInt64 = 0
    for i in stride(from: 0, to: bounds.count, by: 2) {
      let begin = bounds[i].isEmpty ? first : try place(bounds[i])
      within += (i + 1 < bounds.count ? try place(bounds[i + 1]) : last) - begin
    }
    return within == last - first
  }
}

extension Store {
  /// The maximum number of leases that a check of all leases examines.
  private static let leasesMax = 10_000

  package func leasedKeys(_ view: SnapshotView, of id: Int64, areWithin bounds: [[UInt8]]) throws(MVCCError) -> Bool {
    try view.tree(lease).leasedKeys(of: id, areWithin: bounds)
  }

  /// Checks the keys of all leases. Returns false if there are more than `leasesMax` leases.
  package func leasedKeys(_ view: SnapshotView, areWithin bounds: [[UInt8]]) throws(MVCCError) -> Bool {
    let tree = view.tree(lease)
    var leases: [Int64] = []
    try forEachLease(view) { id, _ in if leases.count <= Store.leasesMax { leases.append(id) } }
    guard leases.count <= Store.leasesMax else { return false }
    for id in leases { guard try tree.leasedKeys(of: id, areWithin: bounds) else { return false } }
    return true
  }
}

extension StoreWriter {
  /// Sees the batch's uncommitted edits.
  package func leasedKeys(
    _ batch: WriteBatch, of id: Int64, areWithin bounds: [[UInt8]]
  ) throws(MVCCError) -> Bool {
    let tree: TreeView
    do { tree = try batch.view(store.lease) } catch { throw .storage(error) }
    return try tree.leasedKeys(of: id, areWithin: bounds)
  }
}
