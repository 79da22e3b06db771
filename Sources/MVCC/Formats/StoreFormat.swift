// The formats of a store. A server writes only the newest. Format 1 remains that of snapshots, and of files until their
// next commit. Commands and hashes are the same in both.
import NeedletailBackend

/// The raw value is user word 6.
package enum StoreFormat: UInt64, CaseIterable, Sendable {
  /// A log row has a copy of the record that it replaced.
  case copies = 1
  /// A row may also be a link: see `LogRow`.
  case links = 2

  package static var newest: StoreFormat { .links }

  package init(word: UInt64) throws(MVCCError) {
    guard let format = StoreFormat(rawValue: word) else { throw .unknownFormat(word) }
    self = format
  }
}

extension PageGeometry {
  /// Whether the row that replaces such a record is a link.
  @inline(__always) func links(keyLength: Int, recordLength: Int) -> Bool {
    hasMovableRun(keyLength: keyLength, valueLength: recordLength) && LogRow.linkKeyOffset + keyLength <= keyMax
  }
}

/// Rewrites entries of the `log` tree as a store would have written them. Their order stays the same.
package struct RowConverter {
  package static var treeName: String { "log" }

  private let geometry: PageGeometry

  package init(_ geometry: PageGeometry) { self.geometry = geometry }

  /// Calls `body` with the converted entry. A malformed one stays as it is.
  package func convert<Failure>(
    _ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer,
    _ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) throws(Failure) -> Void
  ) throws(Failure) {
    guard let revision = try? LogKey.decode(name), let row = try? LogRow(name, value), row.replaced == .record,
      row.isLink != geometry.links(keyLength: row.key.count, recordLength: row.rest.count)
    else { return try body(name, value) }
    guard row.isLink else {
      return try LogRow.withLinkName(revision, row.kind, row.key) { (name) throws(Failure) in try body(name, row.rest) }
    }
    var bytes: [UInt8] = []
    let nameLength = Self.unlink(name, into: &bytes)
    bytes += value
    try bytes.withUnsafeBufferPointer { (buffer) throws(Failure) in
      let bytes = UnsafeRawBufferPointer(buffer)
      try body(.init(rebasing: bytes[..<nameLength]), .init(rebasing: bytes[nameLength...]))
    }
  }

  /// Converts to format 1 without touching the value. Appends the entry's new name, and the bytes that must precede its
  /// value. Returns the name's length.
  package static func unlink(_ name: UnsafeRawBufferPointer, into out: inout [UInt8]) -> Int {
    out += name.prefix(LogRow.linkKeyOffset)
    guard name.count > LogRow.linkKeyOffset else { return name.count }
    withUnsafeBytes(of: UInt32(name.count - LogRow.linkKeyOffset).littleEndian) { out += $0 }
    out += name[LogRow.linkKeyOffset...]
    return LogKey.size
  }
}
