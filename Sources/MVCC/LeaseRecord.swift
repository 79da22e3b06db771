// Leases in their tree: a record for each, and right behind it an entry for each key attached to it.
//
//   name                                        value
//   id u64 big-endian                           granted TTL i64, remaining TTL i64 (0 = all of it), both little-endian
//   id u64 big-endian · key                     nothing
//   id · beginning of the key · FNV-1a 64 of it {length u32 little-endian, key}…: see below
//
// The last form is for keys that were too long for a name when a tree's keys had to fit into a page; commands of version 1 still
// make it. Its names are exactly as long as a page of the file took, those of the second form were shorter. A copy of the file may
// have larger pages: what tells the last form is its value, and it is looked for in all lengths.
import NeedletailBackend
import NeedletailBytes

package struct LeaseRecord: Equatable, Sendable {
  package static let size = 16

  /// Seconds that it was granted.
  package var ttl: Int64
  /// Seconds that were left at the last checkpoint; 0 = all.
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

/// Names of the lease tree, built in a buffer of the caller's.
struct LeaseName {
  static let idSize = 8

  static func build(_ id: Int64, in out: inout OutBuffer) {
    out.removeAll()
    out.reserve(idSize).storeBytes(of: UInt64(bitPattern: id).bigEndian, as: UInt64.self)
    out.advance(idSize)
  }

  /// Lengths of the long form, by page size; longest first.
  static let longLengths = (9...16).reversed().map { (1 << $0) / 4 - 24 }

  /// True for the long form, which keeps names within `nameMax` bytes.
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

/// The keys in a long form's value.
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
  /// The lease, or nil.
  package func lease(_ view: SnapshotView, _ id: Int64) throws(MVCCError) -> LeaseRecord? {
    var name = OutBuffer()
    defer { name.free() }
    LeaseName.build(id, in: &name)
    return try view.tree(lease).find(name.bytes).map { (bytes) throws(MVCCError) in try LeaseRecord(bytes) }
  }

  /// Calls `body` for each lease, in the order of ids. O(leases · log): keys are stepped over.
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
  package func keys(of id: Int64, _ view: SnapshotView) throws(MVCCError) -> [[UInt8]] {
    try LeaseKeys.all(of: id, view.tree(lease), bytesMax: wholeAnswerLimit)
  }
}

enum LeaseKeys {
  /// `bytesMax`: for who only wants to tell of them.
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
      // An array's head, and what an answer has in front of a key.
      size += 40 + found.count + value.count
      guard size <= bytesMax else { throw .answerTooLarge(limit: bytesMax) }
      if value.count == 0 {
        keys.append([UInt8](found[LeaseName.idSize...]))
      } else {
        hasLong = true
        var long = LongLeaseKeys(value)
        while let key = try long.next() { keys.append([UInt8](key)) }
      }
      isValid = try cursor.step()
    }
    // Long names are ordered by hash where their beginnings are equal.
    if hasLong { keys.sort { $0.lexicographicallyPrecedes($1) } }
    return keys
  }
}
