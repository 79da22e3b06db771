// A meta page, which points to a committed state of the file. There are two, written alternately.
//
//   offset  size                       after the 16-byte page header, little-endian
//   0       4     magic
//   4       4     version, 2
//   8       4     page size
//   16      8     page of the root bucket
//   32      8     page of the free list
//   40      8     pages
//   48      8     transaction
//   56      8     FNV-1a of the 56 bytes before

struct BoltMeta {
  static let headSize = 16
  static let size = 64
  private static let magic: UInt32 = 0xED0C_DAED

  let pageSize: Int
  let root: UInt64
  let pages: UInt64
  let transaction: UInt64

  /// Parses the start of a page. Returns nil if it is not a valid meta page.
  init?(_ bytes: UnsafeRawBufferPointer) {
    guard bytes.count >= BoltMeta.headSize + BoltMeta.size else { return nil }
    let meta = UnsafeRawBufferPointer(rebasing: bytes[BoltMeta.headSize..<(BoltMeta.headSize + BoltMeta.size)])
    let size = Int(meta.number(8, UInt32.self))
    guard meta.number(0, UInt32.self) == BoltMeta.magic, meta.number(4, UInt32.self) == 2,
      (1 << 10...1 << 20).contains(size), size.nonzeroBitCount == 1,
      meta.number(56, UInt64.self) == BoltMeta.sum(meta[..<56])
    else { return nil }
    pageSize = size
    root = meta.number(16, UInt64.self)
    pages = meta.number(40, UInt64.self)
    transaction = meta.number(48, UInt64.self)
  }

  /// The bytes that follow the page header.
  static func encode(root: UInt64, freeList: UInt64, pages: UInt64, transaction: UInt64) -> [UInt8] {
    var bytes: [UInt8] = []
    // The zeros are the flags and the root bucket's sequence number.
    for field in [magic, 2, UInt32(BoltWriter.pageSize), 0] { bytes.appendNumber(field) }
    for field in [root, 0, freeList, pages, transaction] { bytes.appendNumber(field) }
    bytes.appendNumber(sum(bytes))
    return bytes
  }

  private static func sum(_ bytes: some Sequence<UInt8>) -> UInt64 {
    bytes.reduce(0xcbf2_9ce4_8422_2325) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 }
  }
}

extension UnsafeRawBufferPointer {
  /// Reads a little-endian integer. The caller must have checked the bounds.
  func number<T: FixedWidthInteger & BitwiseCopyable>(_ offset: Int, _ type: T.Type) -> T {
    T(littleEndian: loadUnaligned(fromByteOffset: offset, as: type))
  }
}
