// The write side of leases: granting, revoking, checkpointing, and attaching keys.
import NeedletailBackend
import NeedletailSystem

extension StoreWriter {
  /// etcd's maximum TTL in seconds.
  package static let leaseTTLMax: Int64 = 9_000_000_000

  /// Appends a LeaseGrantResponse body to `out`. The proposer has already chosen the ID and the TTL.
  package func grantLease(
    _ batch: WriteBatch, _ id: Int64, ttl: Int64, term: UInt64, into out: inout OutBuffer
  ) throws(MVCCError) {
    try alarms.check(needsSpace: true)
    guard id != 0 else { throw .leaseNotFound }
    guard ttl <= StoreWriter.leaseTTLMax else { throw .leaseTTLTooLarge }
    guard try lease(batch, id) == nil else { throw .leaseExists }
    try putLease(batch, id, LeaseRecord(ttl: ttl))
    hasGrown = true
    let start = out.reserve(ResponseHeaderEncoder.maxSize + 22)
    var at = store.header.write(start, revision: revision, term: term)
    at = writeVarint(UInt64(bitPattern: id), writeByte(2 << 3, at))
    if ttl != 0 { at = writeVarint(UInt64(bitPattern: ttl), writeByte(3 << 3, at)) }
    out.advance(at - start)
  }

  /// Appends a LeaseRevokeResponse body to `out`. The lease's keys are deleted in one revision, in key order.
  package func revokeLease(
    _ batch: WriteBatch, _ id: Int64, term: UInt64, into out: inout OutBuffer
  ) throws(MVCCError) {
    try alarms.check(needsSpace: false)
    guard try lease(batch, id) != nil else { throw .leaseNotFound }
    let tree: TreeView
    do { tree = try batch.view(store.lease) } catch { throw .storage(error) }
    var keys = try LeaseKeys.all(of: id, tree)
    if mutant(.appliesInHashOrder) { keys = Array(Set(keys)) }
    try change { () throws(MVCCError) in
      var requested = 0
      for (i, key) in keys.enumerated() {
        if i >= requested, batch.isCold { requested = request(keys[i...], batch) }
        try delete(batch, leased: key)
      }
    }
    LeaseName.build(id, in: &leaseName)
    try remove(batch, store.lease, leaseName.bytes)
    let start = out.reserve(ResponseHeaderEncoder.maxSize)
    out.advance(store.header.write(start, revision: revision, term: term) - start)
  }

  /// Deleting a key also detaches it from its lease.
  private func delete(_ batch: WriteBatch, leased key: [UInt8]) throws(MVCCError) {
    try key.withBytes { (key) throws(MVCCError) in
      guard let record = try find(batch, store.current, key) else {
        throw .corrupt("a key attached to a lease does not exist")
      }
      counts.deletes &+= 1
      try delete(batch, key, record, main: revision + 1, keepsPrevious: false)
      try spillIfNeeded(batch)
    }
  }

  /// Records a lease's remaining TTL, so that a restart resumes from it. Ignores a lease that does not exist.
  package func checkpointLease(_ batch: WriteBatch, _ id: Int64, remaining: Int64) throws(MVCCError) {
    guard var record = try lease(batch, id) else { return }
    record.remaining = max(0, min(remaining, record.ttl))
    try putLease(batch, id, record)
  }

  func lease(_ batch: WriteBatch, _ id: Int64) throws(MVCCError) -> LeaseRecord? {
    LeaseName.build(id, in: &leaseName)
    return try find(batch, store.lease, leaseName.bytes).map { (bytes) throws(MVCCError) in try LeaseRecord(bytes) }
  }

  func putLease(_ batch: WriteBatch, _ id: Int64, _ record: LeaseRecord) throws(MVCCError) {
    LeaseName.build(id, in: &leaseName)
    let name = leaseName.bytes
    try record.withBytes { (bytes) throws(MVCCError) in try put(batch, store.lease, name, bytes) }
  }

  /// Under version 1 rules, a tree key must fit in a page.
  private var nameMax: Int? { rules < .version2 ? store.database.pageKeyLength : nil }

  // MARK: Attachments. Called after the key's own edits, so `key` must not point into a page.

  /// Moves a key from one lease to another. 0 means no lease.
  func attach(_ batch: WriteBatch, _ key: UnsafeRawBufferPointer, from old: Int64, to new: Int64) throws(MVCCError) {
    guard old != new else { return }
    if old != 0 { try detach(batch, key, from: old) }
    guard new != 0 else { return }
    let isLong = LeaseName.build(new, key, nameMax: nameMax, in: &leaseName)
    leaseKeys.removeAll()
    if isLong {
      if let found = try find(batch, store.lease, leaseName.bytes) { leaseKeys.append(found) }
      appendLongKey(key)
    }
    try put(batch, store.lease, leaseName.bytes, leaseKeys.bytes)
  }

  func detach(_ batch: WriteBatch, _ key: UnsafeRawBufferPointer, from old: Int64) throws(MVCCError) {
    _ = LeaseName.build(old, key, nameMax: nil, in: &leaseName)
    do { if try batch.delete(store.lease, leaseName.bytes) { return } } catch { throw .storage(error) }
    for length in LeaseName.longLengths {
      guard LeaseName.build(old, key, nameMax: length, in: &leaseName) else { continue }
      if let found = try find(batch, store.lease, leaseName.bytes) { return try detach(batch, key, among: found) }
    }
    throw .corrupt("a lease lacks its key")
  }

  /// `found` is the long-form value stored under `leaseName`.
  private func detach(
    _ batch: WriteBatch, _ key: UnsafeRawBufferPointer, among found: UnsafeRawBufferPointer
  ) throws(MVCCError) {
    leaseKeys.removeAll()
    var rest = LongLeaseKeys(found)
    while let other = try rest.next() {
      if compareBytes(other, key) != 0 { appendLongKey(other) }
    }
    if leaseKeys.isEmpty {
      try remove(batch, store.lease, leaseName.bytes)
    } else {
      try put(batch, store.lease, leaseName.bytes, leaseKeys.bytes)
    }
  }

  private func appendLongKey(_ key: UnsafeRawBufferPointer) {
    leaseKeys.reserve(4).storeBytes(of: UInt32(key.count).littleEndian, as: UInt32.self)
    leaseKeys.advance(4)
    leaseKeys.append(key)
  }
}
