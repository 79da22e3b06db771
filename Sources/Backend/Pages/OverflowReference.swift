// A leaf's reference to a value in an overflow run. The run has no header, so a value of one page takes one page, and
// freeing it reads nothing.
//
//   u32 first page of the run · u32 `ValueChecksum` · u32 value length · u64 transaction that wrote the run

let overflowReferenceSize = 20

struct OverflowReference {
  var first: PageID
  var checksum: UInt32
  var length: Int
  /// Tells the `Reclaimer` which snapshots can reach the run.
  var born: UInt64
}

extension OverflowReference {
  @inline(__always) init(_ p: UnsafeRawPointer) {
    self.init(first: p.u32(0), checksum: p.u32(4), length: Int(p.u32(8)), born: p.u64(12))
  }

  /// Calls `body` with the reference as a leaf stores it.
  @inline(__always) func withStored(_ body: (StoredValue) throws(DatabaseError) -> Void) throws(DatabaseError) {
    let words: InlineArray<5, UInt32> = [
      first, checksum, UInt32(length), UInt32(truncatingIfNeeded: born), UInt32(truncatingIfNeeded: born >> 32),
    ]
    try withUnsafeBytes(of: words) { (bytes) throws(DatabaseError) in
      try body(StoredValue(bytes: bytes, isOverflow: true))
    }
  }

  @inline(__always) func pages(shift: UInt64) -> Int { (length &+ 1 &<< Int(shift) &- 1) &>> Int(shift) }

  /// The number of the run's pages. Throws unless they lie in a file of `limit` pages.
  @inline(__always) func checkedPages(shift: UInt64, limit: PageID) throws(DatabaseError) -> Int {
    guard 1...valueMax ~= length else { throw .corrupt(page: first, reason: .bounds) }
    guard first != 0, Int(first) &+ pages(shift: shift) <= Int(limit) else {
      throw .corrupt(page: first, reason: .pageOutOfFile)
    }
    return pages(shift: shift)
  }

  /// Compares the value with its checksum. `read` returns the file's bytes, in pieces of at most 1 MiB.
  func verify(shift: UInt64, _ read: (_ offset: UInt64, _ count: Int) throws(DatabaseError) -> UnsafeRawBufferPointer)
    throws(DatabaseError)
  {
    var found = ValueChecksum()
    for start in stride(from: 0, to: length, by: ValueChecksum.pieceBytes) {
      let piece = try read(UInt64(first) << shift + UInt64(start), min(length - start, ValueChecksum.pieceBytes))
      if let bytes = piece.baseAddress { found.add(bytes, piece.count) }
    }
    guard found.result == checksum else { throw .corrupt(page: first, reason: .checksum) }
  }

  /// The same for a value in memory.
  func verify(_ value: UnsafeRawPointer) throws(DatabaseError) {
    guard ValueChecksum.of(value, length) == checksum else { throw .corrupt(page: first, reason: .checksum) }
  }
}
