// Checks a key type against a table. docs/internals/format-keys.md specifies the record that this compares.
//
// A type does not declare its parts, and they can differ between its values, as those of `OptionalKey` do. So the record has
// the parts that the writer's type finds in the table's first and last key, and another type must find the same ones.
//
// The engine's own calls and earlier releases do not keep the record current. So it also has a checksum of each of those
// keys, and counts only while that key is at an end.

import CNeedletail
import NeedletailBackend

/// The flattened parts of one key.
@usableFromInline struct KeyLayout: Equatable {
  @usableFromInline enum Kind: UInt8 {
    case bytes = 0x73, signed = 0x69, unsigned = 0x75, float = 0x66, uuid = 0x78
  }

  /// For each part a letter, and its size in two digits. Up to five parts need no allocation.
  private var text = ""

  @usableFromInline mutating func removeAll() { text = "" }

  @usableFromInline mutating func append(_ kind: Kind, _ size: Int) {
    text += String(unsafeUninitializedCapacity: 3) { word in
      (word[0], word[1], word[2]) = (kind.rawValue, 0x30 + UInt8(size / 10 % 10), 0x30 + UInt8(size % 10))
      return 3
    }
  }

  private var description: String {
    let bytes = Array(text.utf8)
    let names = stride(from: 0, to: bytes.count - 2, by: 3).map { i in
      let size = Int(String(decoding: bytes[i + 1...i + 2], as: UTF8.self)) ?? 0
      return switch Kind(rawValue: bytes[i]) {
      case .bytes: "String or [UInt8]"
      case .signed: "Int\(8 * size)"
      case .unsigned: "UInt\(8 * size)"
      case .float: size == 4 ? "FloatKey" : "DoubleKey or DateKey"
      case .uuid: "UUID"
      case nil: "?"
      }
    }
    return "(\(names.joined(separator: ", ")))"
  }

  /// What the record states about one end of the table.
  private struct End: Equatable {
    let checksum: UInt32
    let layout: KeyLayout

    var text: String { String(checksum, radix: 16) + ":" + layout.text }

    static func checksum(of key: UnsafeRawBufferPointer) -> UInt32 {
      key.baseAddress.map { nt_crc32c(0, $0, key.count) } ?? 0
    }

    static func parse(_ record: String?) -> [End] {
      var record = record ?? ""
      return record.withUTF8 { bytes in
        bytes.split(separator: UInt8(ascii: ",")).compactMap { end in
          guard let colon = end.firstIndex(of: UInt8(ascii: ":")),
            let checksum = UInt32(String(decoding: end[..<colon], as: UTF8.self), radix: 16)
          else { return nil }
          return End(checksum: checksum, layout: KeyLayout(text: String(decoding: end[(colon + 1)...], as: UTF8.self)))
        }
      }
    }
  }

  /// The parts that `type` asks for in `key`, up to an error.
  private static func trace(_ type: (some TableKey).Type, _ key: UnsafeRawBufferPointer) -> (KeyLayout, (any Error)?) {
    func decode<Key: TableKey>(_: Key.Type, _ trace: UnsafeMutablePointer<KeyLayout>) throws -> Key {
      try KeyDecoder.decode(key, trace: trace)
    }
    var layout = KeyLayout()
    do { _ = try decode(type, &layout) } catch { return (layout, error) }
    return (layout, nil)
  }

  /// Unlike a trace, this also checks the text of strings.
  private static func decodes<Key: TableKey>(_: Key.Type, _ key: UnsafeRawBufferPointer) -> Bool {
    (try? KeyDecoder.decode(key) as Key) != nil
  }

  /// Calls `body` with the first and the last key, while it returns true. Damage there does not concern a call for
  /// another row.
  private static func forEachEnd(of tree: TreeSlice, _ body: (UnsafeRawBufferPointer) throws -> Bool) rethrows {
    var cursor = tree.cursor()
    for end in 0...1 {
      guard (try? end == 0 ? cursor.first() : cursor.last()) == true, let key = try? cursor.key else { continue }
      guard try body(key) else { break }
    }
    withExtendedLifetime(cursor) {}
  }

  /// The record for a table that `type` has written. Nil if it is empty, or if an end may have another type, because a
  /// wrong record would reject the right type.
  static func record(_ type: any TableKey.Type, _ tree: TreeSlice, old: String?) -> String? {
    let recorded = End.parse(old)
    var (ends, isMixed) = ([End](), false)
    ends.reserveCapacity(2)
    forEachEnd(of: tree) { key in
      let (layout, error) = trace(type, key)
      let end = End(checksum: End.checksum(of: key), layout: layout)
      isMixed =
        recorded.first { $0.checksum == end.checksum }.map { $0 != end } ?? (error != nil || !decodes(type, key))
      ends.append(end)
      return !isMixed
    }
    if isMixed || ends.isEmpty { return nil }
    // One unchanged end is enough for each layout, so appending to a table does not rewrite its record.
    let isCurrent = ends.allSatisfy { end in ends.contains { $0.layout == end.layout && recorded.contains($0) } }
    return isCurrent ? old : ends.map(\.text).joined(separator: ",")
  }

  /// Throws if `type` finds other parts in a key than the record has, or if neither end has its parts.
  static func check(_ type: any TableKey.Type, _ table: String, _ tree: TreeSlice, _ record: String?) throws {
    let recorded = End.parse(record)
    var (rejection, fitsAnEnd) = (TableError?.none, false)
    try forEachEnd(of: tree) { key in
      let ((layout, error), checksum) = (trace(type, key), End.checksum(of: key))
      let fits = error.map { !($0 is WrongParts) } ?? true
      fitsAnEnd = fitsAnEnd || fits
      if let error, !fits { rejection = TableError(rejecting: type, table, [UInt8](key), error) }
      guard let written = recorded.first(where: { $0.checksum == checksum })?.layout else { return true }
      // Another error, such as that for a retired case of an enumeration, says nothing about the parts that follow.
      guard fits, error == nil ? written == layout : written.text.hasPrefix(layout.text) else {
        throw TableError(
          rejecting: type, table, [UInt8](key),
          WrongParts("it was written as \(written.description), according to the tree needletail.key-types"))
      }
      return !recorded.allSatisfy { $0.layout == layout }
    }
    if let rejection, !fitsAnEnd { throw rejection }
  }
}
