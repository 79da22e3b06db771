// A row of the `log` tree: one change to a key, and the version it replaced.
//
//   offset  size
//   0       1     bits 0–1: 1 = put, 2 = delete; bits 4–5: replaced 0 = nothing, 1 = a record, 2 = a graveyard entry
//   1       4     key length k, little-endian
//   5       k     key
//   5+k     rest  the replaced record or graveyard entry, copied verbatim from its tree
//
// Each version is stored once: the latest in `current` or `graveyard`, an older one in the row that superseded it.
//
// A row's name in the tree is its `LogKey`. Store format 2 adds a second form, the link. Its name continues with byte 0 and
// the key, and its value is only the record, whose overflow run can thus move from `current` without a copy.
import NeedletailBackend
import NeedletailSystem

/// A parsed row. Its pointers refer to the page, but a link's key is valid only as long as its name.
struct LogRow {
  enum Kind: UInt8 {
    case put = 1
    case delete = 2
  }

  enum Replaced: UInt8 {
    case nothing = 0
    case record = 1
    case tombstone = 2
  }

  static let fixedSize = 5
  /// Where the key begins in a link's name.
  static let linkKeyOffset = 13

  /// Appends a row that is not a link.
  @inline(__always) static func append(
    _ kind: Kind, _ key: UnsafeRawBufferPointer, replaced: Replaced, _ old: UnsafeRawBufferPointer?,
    to out: inout OutBuffer
  ) {
    let start = out.reserve(fixedSize)
    start.storeBytes(of: kind.rawValue | replaced.rawValue << 4, as: UInt8.self)
    start.storeBytes(of: UInt32(key.count).littleEndian, toByteOffset: 1, as: UInt32.self)
    out.advance(fixedSize)
    out.append(key)
    if let old { out.append(old) }
  }

  @inline(__always) static func withLinkName<R, Failure>(
    _ change: Revision, _ kind: Kind, _ key: UnsafeRawBufferPointer,
    _ body: (UnsafeRawBufferPointer) throws(Failure) -> R
  ) throws(Failure) -> R {
    try withUnsafeTemporaryAllocation(of: UInt8.self, capacity: linkKeyOffset + key.count) { (buffer) throws(Failure) in
      let name = UnsafeMutableRawBufferPointer(start: buffer.baseAddress, count: linkKeyOffset + key.count)
      LogKey(change).write(to: name)
      name[LogKey.size] = kind.rawValue | Replaced.record.rawValue << 4
      UnsafeMutableRawBufferPointer(rebasing: name[linkKeyOffset...]).copyMemory(from: key)
      return try body(UnsafeRawBufferPointer(name))
    }
  }

  var kind: Kind
  var replaced: Replaced
  var key: UnsafeRawBufferPointer
  private(set) var rest: UnsafeRawBufferPointer
  private(set) var isLink = false

  /// An entry of either form.
  @inline(__always) init(_ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(MVCCError) {
    self = name.count > LogKey.size ? try LogRow(link: name, value) : try LogRow(copy: value)
  }

  private init(link name: UnsafeRawBufferPointer, _ record: UnsafeRawBufferPointer) throws(MVCCError) {
    guard let kind = Kind(rawValue: name[LogKey.size] ^ Replaced.record.rawValue << 4) else {
      throw .corrupt("malformed name of a log row")
    }
    (self.kind, replaced, rest) = (kind, .record, record)
    key = UnsafeRawBufferPointer(rebasing: name[LogRow.linkKeyOffset...])
    isLink = true
  }

  init(copy bytes: UnsafeRawBufferPointer) throws(MVCCError) {
    guard bytes.count >= LogRow.fixedSize, bytes[0] & 0xcc == 0,
      let kind = Kind(rawValue: bytes[0] & 3), let replaced = Replaced(rawValue: bytes[0] >> 4 & 3)
    else { throw .corrupt("malformed log row header") }
    let keyEnd = LogRow.fixedSize + Int(UInt32(littleEndian: bytes.loadUnaligned(fromByteOffset: 1, as: UInt32.self)))
    guard keyEnd <= bytes.count else { throw .corrupt("truncated key in a log row") }
    self.kind = kind
    self.replaced = replaced
    key = UnsafeRawBufferPointer(rebasing: bytes[LogRow.fixedSize..<keyEnd])
    rest = UnsafeRawBufferPointer(rebasing: bytes[keyEnd...])
    guard (replaced == .nothing) == (rest.count == 0) else { throw .corrupt("malformed previous version in a log row") }
  }

  /// The version that this change replaced, if any.
  func replacedVersion() throws(MVCCError) -> Version? {
    switch replaced {
    case .nothing: nil
    case .record: try Version(record: rest)
    case .tombstone: try Version(tombstone: rest)
    }
  }
}

/// For a cursor of the `log` tree. Both invalidate the last `name`.
extension Cursor {
  var row: LogRow {
    @inline(__always) mutating get throws(MVCCError) {
      let (name, value) = try pair
      return try LogRow(name, value)
    }
  }

  /// `row` for the entry with this `name`, but a link lacks its record, whose pages are not read.
  @inline(__always) mutating func change(named name: UnsafeRawBufferPointer) throws(MVCCError) -> LogRow {
    name.count > LogKey.size ? try LogRow(name, UnsafeRawBufferPointer(start: nil, count: 0)) : try row
  }
}
