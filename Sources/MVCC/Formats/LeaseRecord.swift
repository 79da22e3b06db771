// The `lease` tree: one record per lease, directly followed by one entry per attached key.
//
//   tree key                                    value
//   id u64 big-endian                           granted TTL i64, remaining TTL i64 (0 = full TTL), both little-endian
//   id u64 big-endian · key                     empty
//   id · prefix of key · FNV-1a 64 of key       {length u32 little-endian, key}…: see below
//
// The last form is the long form. Version 1 commands write it for long keys, because under their rules a tree key must
// fit in a page. A long-form tree key has exactly the maximum length for the file's page size, and their second-form
// keys are shorter. A copy of the file may have larger pages, so the long form is recognized by its non-empty value,
// and lookups try the length for every page size.
import NeedletailBackend
import NeedletailSystem

package struct LeaseRecord: Equatable, Sendable {
  package static let size = 16

  /// The granted TTL in seconds.
  package var ttl: Int64
  /// The seconds that remained at the last lease checkpoint. 0 means the full TTL.
  package var remaining: Int64

  package init(ttl: Int64, remaining: Int64 = 0) {
    self.ttl = ttl
    self.remaining = remaining
  }

  init(_ bytes: UnsafeRawBufferPointer) throws(MVCCError) {
    guard bytes.count == LeaseRecord.size else { throw .corrupt("invalid lease record of \(bytes.count) bytes") }
    ttl = Int64(littleEndian: bytes.loadUnaligned(fromByteOffset: 0, as: Int64.self))
    remaining = Int64(littleEndian: bytes.loadUnaligned(fromByteOffset: 8, as: Int64.self))
    guard ttl <= StoreWriter.leaseTTLMax, remaining >= 0, remaining <= max(0, ttl) else {
      throw .corrupt("invalid lease: TTL of \(ttl) seconds, \(remaining) remaining")
    }
  }

  func withBytes<R>(_ body: (UnsafeRawBufferPointer) throws(MVCCError) -> R) throws(MVCCError) -> R {
    var words = (ttl.littleEndian, remaining.littleEndian)
    return try withUnsafeMutableBytes(of: &words) { (p) throws(MVCCError) -> R in
      try body(UnsafeRawBufferPointer(p))
    }
  }
}

/// Builds keys of the `lease` tree in the caller's buffer.
struct LeaseName {
  static let idSize = 8

  static func build(_ id: Int64, in out: inout OutBuffer) {
    out.removeAll()
    out.reserve(idSize).storeBytes(of: UInt64(bitPattern: id).bigEndian, as: UInt64.self)
    out.advance(idSize)
  }

  /// The length of a long-form key for each page size, longest first.
  static let longLengths = (9...16).reversed().map { (1 << $0) / 4 - 24 }

  /// Returns true if it built the long form, which limits the tree key to `nameMax` bytes.
  static func build(_ id: Int64, _ key: UnsafeRawBufferPointer, nameMax: Int?, in out: inout OutBuffer) -> Bool {
    build(id, in: &out)
    guard let nameMax, idSize + key.count >= nameMax else {
      out.append(key)
      return false
    }
    out.append(UnsafeRawBufferPointer(rebasing: key[..<(nameMax - idSize - 8)]))
    var hash: UInt64 = 0xcbf2_9ce4_8422_2325
    for byte in key { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01b3 }
    out.reserve(8).storeBytes(of: hash.bigEndian, as: UInt64.self)
    out.advance(8)
    return true
  }

  static func id(_ name: UnsafeRawBufferPointer) throws(MVCCError) -> Int64 {
    guard name.count >= idSize else { throw .corrupt("invalid lease ID of \(name.count) bytes") }
    return Int64(bitPattern: UInt64(bigEndian: name.loadUnaligned(as: UInt64.self)))
  }
}

/// Iterates over the keys in a long-form value.
struct LongLeaseKeys {
  private var bytes: UnsafeRawBufferPointer
  private var at = 0

  init(_ bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

  mutating func next() throws(MVCCError) -> UnsafeRawBufferPointer? {
    guard at < bytes.count else { return nil }
    guard bytes.count - at >= 4 else { throw .corrupt("malformed list of a lease's long keys") }
    let count = Int(UInt32(littleEndian: bytes.loadUnaligned(fromByteOffset: at, as: UInt32.self)))
    guard count <= bytes.count - at - 4 else { throw .corrupt("malformed list of a lease's long keys") }
    defer { at += 4 + count }
    return UnsafeRawBufferPointer(rebasing: bytes[(at + 4)..<(at + 4 + count)])
  }
}

extension Store {
  package func lease(_ view: SnapshotView, _ id: Int64) throws(MVCCError) -> LeaseRecord? {
    var name = OutBuffer()
    defer { name.free() }
    LeaseName.build(id, in: &name)
    return try view.tree(lease).find(name.bytes).map { (bytes) throws(MVCCError) in try LeaseRecord(bytes) }
  }

  /// Calls `body` for each lease in ID order. O(leases · log n), because it seeks past the attached keys.
  package func forEachLease(
    _ view: SnapshotView, _ body: (Int64, LeaseRecord) -> Void
  ) throws(MVCCError) {
    var name = OutBuffer()
    defer { name.free() }
    var cursor = view.tree(lease).cursor()
    var from: UInt64 = 0
    while true {
      LeaseName.build(Int64(bitPattern: from), in: &name)
      guard try cursor.move(to: name.bytes) else { return }
      let id = try LeaseName.id(try cursor.name)
      body(id, try LeaseRecord(try cursor.record))
      guard UInt64(bitPattern: id) < UInt64.max else { return }
      from = UInt64(bitPattern: id) + 1
    }
  }

  /// The keys attached to a lease, in key order.
  package func keys(of id: Int64, _ view: SnapshotView, bytesMax: Int = .max) throws(MVCCError) -> [[UInt8]] {
    try LeaseKeys.all(of: id, view.tree(lease), bytesMax: min(bytesMax, bufferedResponseLimit))
  }
}

enum LeaseKeys {
  /// `bytesMax` limits the result for callers that only list the keys in a response.
  static func all(of id: Int64, _ tree: TreeView, bytesMax: Int = .max) throws(MVCCError) -> [[UInt8]] {
    var size = 0
    var keys: [[UInt8]] = []
    var hasLong = false
    var name = OutBuffer()
    defer { name.free() }
    LeaseName.build(id, in: &name)
    name.append(byte: 0)
    var cursor = tree.cursor()
    var isValid = try cursor.move(to: name.bytes)
    while isValid {
      let found = try cursor.name
      guard try LeaseName.id(found) == id else { break }
      let value = try cursor.record
      // 40 bytes cover the array's header and the key's tag and length in a response.
      size += 40 + found.count + value.count
      guard size <= bytesMax else { throw .responseTooLarge(limit: bytesMax) }
      if value.count == 0 {
        keys.append([UInt8](found[LeaseName.idSize...]))
      } else {
        hasLong = true
        var long = LongLeaseKeys(value)
        while let key = try long.next() { keys.append([UInt8](key)) }
      }
      isValid = try cursor.step()
    }
    // Long-form entries with the same prefix are ordered by hash, not by key.
    if hasLong { keys.sort { $0.lexicographicallyPrecedes($1) } }
    return keys
  }
}
