// A leaf: n entries, with arrays in key order and records in the order of their tags.
//
//   header · tags u16[n] · slots u16[n] · fork depths u8[n] · fork bytes u8[n] · prefix · free space · records
//   record: u16 rest length · u16 value length · the key's rest, which follows the prefix · value
//
// A tag is a hash of the whole stored key (`keyTag`). Tags are uniform, so a lookup knows where its record lies before the
// leaf has arrived from memory, and waits only once. The order of the records only steers prefetches: most edits of a large
// batch add records at `upper`, and `LeafEditor.arrange` sorts them later.
//
// The fence keys imply the prefix, so a descent does not compare it. Cursors need it to return whole keys.
// A value length with the high bit set means an `OverflowReference` instead of a value.

/// An entry's bytes in the arrays, and those with the record's two lengths.
let leafArrayBytes = 6
let leafEntryOverhead = 10
let overflowFlag = 0x8000

/// Where a key's rest first differs from its predecessor's, and its byte there. The forks of a leaf form a trie.
struct Fork: Equatable {
  /// A fork of this depth stands for any deeper one too, and has no byte.
  @inline(__always) static var depthMax: Int { 255 }
  /// That of a leaf's first entry.
  @inline(__always) static var first: Fork { Fork(depth: 0, byte: 0) }

  let depth: Int
  let byte: UInt8
}

extension Fork {
  /// `rest` has `shared` bytes in common with its predecessor, and is longer than that.
  @inline(__always) init(of rest: UnsafeRawPointer, shared: Int) {
    self.init(depth: min(shared, Self.depthMax), byte: shared < Self.depthMax ? rest.byte(shared) : 0)
  }
}

struct LeafPage {
  let page: UnsafeRawPointer
  @inline(__always) init(_ page: UnsafeRawPointer) { self.page = page }

  @inline(__always) var header: PageHeader { PageHeader(page) }
  @inline(__always) var count: Int { page.u16(20) }
  @inline(__always) var prefixLength: Int { page.u16(22) }
  /// The bytes at the page's end whose records are in the order of their tags.
  @inline(__always) var arrangedBytes: Int { page.u16(30) }

  @inline(__always) static func tagOffset(_ i: Int) -> Int { headerSize &+ i &* 2 }
  @inline(__always) static func slotOffset(_ i: Int, count: Int) -> Int { headerSize &+ count &* 2 &+ i &* 2 }
  @inline(__always) static func depthOffset(_ i: Int, count: Int) -> Int { headerSize &+ count &* 4 &+ i }
  @inline(__always) static func byteOffset(_ i: Int, count: Int) -> Int { headerSize &+ count &* 5 &+ i }
  @inline(__always) static func prefixOffset(count: Int) -> Int { headerSize &+ count &* leafArrayBytes }

  @inline(__always) func tag(_ i: Int) -> Int { page.u16(Self.tagOffset(i)) }
  @inline(__always) func recordOffset(_ i: Int, count: Int) -> Int { page.u16(Self.slotOffset(i, count: count)) }
  @inline(__always) func fork(_ i: Int) -> Fork {
    Fork(depth: Int(page.byte(Self.depthOffset(i, count: count))), byte: page.byte(Self.byteOffset(i, count: count)))
  }
  @inline(__always) var prefix: UnsafeRawPointer { page + Self.prefixOffset(count: count) }
  /// Where free space begins.
  @inline(__always) var lower: Int { Self.prefixOffset(count: count) &+ prefixLength }

  /// The page has room for that many entries. So the arrays and the prefix lie inside it, and so does a vector that begins
  /// in an array.
  @inline(__always) func isWellFormed(pageSize: Int) -> Bool {
    headerSize &+ count &* leafEntryOverhead &+ prefixLength <= pageSize
  }

  // MARK: One entry

  @inline(__always) func restLength(_ record: Int) -> Int { page.u16(record) }
  @inline(__always) func rest(_ record: Int) -> UnsafeRawPointer { page + record + 4 }
  @inline(__always) func valueOffset(_ record: Int) -> Int { record &+ 4 &+ restLength(record) }
  @inline(__always) func keyLength(_ i: Int) -> Int { prefixLength &+ restLength(recordOffset(i, count: count)) }
  @inline(__always) func isOverflow(_ record: Int) -> Bool { page.u16(record &+ 2) & overflowFlag != 0 }
  /// The record's overflow run, if it has one. The record must lie inside the page.
  @inline(__always) func overflow(at record: Int) -> OverflowReference? {
    isOverflow(record) ? OverflowReference(page + valueOffset(record)) : nil
  }
  /// Bytes stored for the value: the value itself or the overflow reference.
  @inline(__always) func storedValueLength(_ record: Int) -> Int {
    let length = page.u16(record &+ 2)
    return length & overflowFlag != 0 ? overflowReferenceSize : length
  }
  @inline(__always) func storedValue(_ record: Int) -> StoredValue {
    StoredValue(
      bytes: UnsafeRawBufferPointer(start: page + valueOffset(record), count: storedValueLength(record)),
      isOverflow: isOverflow(record))
  }
  @inline(__always) func recordLength(_ record: Int) -> Int { 4 &+ restLength(record) &+ storedValueLength(record) }
  /// The record's lengths and its key lie inside the page.
  @inline(__always) func isKeyInside(_ record: Int, pageSize: Int) -> Bool {
    _fastPath(UInt(bitPattern: record &- headerSize) <= UInt(bitPattern: pageSize &- headerSize &- 4))
      && _fastPath(valueOffset(record) <= pageSize)
  }
  /// The whole record does.
  @inline(__always) func isRecordInside(_ record: Int, pageSize: Int) -> Bool {
    record <= pageSize &- 4 && record >= headerSize && record &+ recordLength(record) <= pageSize
  }

  /// The length of the common prefix of two records' rests.
  @inline(__always) func sharedRest(_ a: Int, _ b: Int) -> Int {
    commonLength(page, from: a &+ 4, stored: rest(b), count: min(restLength(a), restLength(b)))
  }

  /// Copies the whole key, including the prefix, and returns its length.
  @inline(__always) func copyKey(_ i: Int, to out: UnsafeMutableRawPointer) -> Int {
    let record = recordOffset(i, count: count)
    copyShort(prefix, to: out, prefixLength)
    copyShort(rest(record), to: out + prefixLength, restLength(record))
    return prefixLength &+ restLength(record)
  }
}

/// A value as a leaf stores it: its bytes, or an overflow reference.
struct StoredValue {
  let bytes: UnsafeRawBufferPointer
  let isOverflow: Bool
  var lengthField: Int { isOverflow ? overflowFlag : bytes.count }
}
