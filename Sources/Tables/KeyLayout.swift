// Checks a key type against a table. docs/internals/format-keys.md specifies the record that this compares.
//
// A type does not declare its parts, and they can differ between its values, as those of `OptionalKey` do. So the record has
// the parts that the writer's type finds in the table's first and last key, and another type must find the same ones.
//
// The engine's own calls and earlier releases do not keep the record current. It counts only for a key that it still fits.

import NeedletailBackend

/// The flattened parts of one key.
@usableFromInline struct KeyLayout: Equatable {
  @usableFromInline enum Kind: UInt8 {
    case bytes = 0x73, signed = 0x69, unsigned = 0x75, float = 0x66, uuid = 0x78
  }

  typealias Part = (kind: Kind, size: Int)

  /// For each part a letter, and its size in two digits. Up to five parts need no allocation.
  private var text = ""

  @usableFromInline mutating func removeAll() { text = "" }

  @usableFromInline mutating func append(_ kind: Kind, _ size: Int) {
    text += String(unsafeUninitializedCapacity: 3) { word in
      (word[0], word[1], word[2]) = (kind.rawValue, 0x30 + UInt8(size / 10 % 10), 0x30 + UInt8(size % 10))
      return 3
    }
  }

  /// Nil if the text is not a layout.
  private var parts: [Part]? {
    let bytes = Array(text.utf8)
    let parts = stride(from: 0, to: bytes.count - 2, by: 3).compactMap { i -> Part? in
      guard let kind = Kind(rawValue: bytes[i]), let size = UInt8(String(decoding: bytes[i + 1...i + 2], as: UTF8.self))
      else { return nil }
      return (kind, Int(size))
    }
    return 3 * parts.count == bytes.count ? parts : nil
  }

  private var description: String {
    let names = (parts ?? []).map { kind, size in
      switch kind {
      case .bytes: "String or [UInt8]"
      case .signed: "Int\(8 * size)"
      case .unsigned: "UInt\(8 * size)"
      case .float: size == 4 ? "FloatKey" : "DoubleKey or DateKey"
      case .uuid: "UUID"
      }
    }
    return "(\(names.joined(separator: ", ")))"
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

  /// Calls `body` with the first and the last key. Damage there does not concern a call for another row.
  private static func forEachEnd(of tree: TreeSlice, _ body: (Int, UnsafeRawBufferPointer) throws -> Void) rethrows {
    var cursor = tree.cursor()
    for end in 0...1 {
      guard (try? end == 0 ? cursor.first() : cursor.last()) == true, let key = try? cursor.key else { continue }
      try body(end, key)
    }
    withExtendedLifetime(cursor) {}
  }

  /// The record for a table that `type` has written. Nil if it is empty, or has keys of another type.
  static func record(_ type: any TableKey.Type, _ tree: TreeSlice) -> String? {
    var (first, last, isMixed) = ("", "", false)
    forEachEnd(of: tree) { end, key in
      let (layout, error) = trace(type, key)
      if let error { return isMixed = isMixed || error is WrongParts }
      if end == 0 { first = layout.text } else { last = layout.text }
    }
    return isMixed || (first.isEmpty && last.isEmpty) ? nil : first == last ? first : first + "," + last
  }

  /// Throws if `type` finds other parts than the record has. Without a record, it throws if neither end has its parts.
  static func check(_ type: any TableKey.Type, _ table: String, _ tree: TreeSlice, _ record: String?) throws {
    var (rejection, fitsAnEnd) = (TableError?.none, false)
    var isSettled = false
    try forEachEnd(of: tree) { end, key in
      guard !isSettled else { return }
      let (layout, error) = trace(type, key)
      if let error, error is WrongParts {
        rejection = TableError(rejecting: type, table, [UInt8](key), error)
      } else {
        fitsAnEnd = true
        // The usual case: both ends were recorded with these parts.
        isSettled = layout.text == record
        if isSettled { return }
      }
      let recorded =
        record?.split(separator: ",", omittingEmptySubsequences: false).map { KeyLayout(text: String($0)) } ?? []
      guard let written = end == 0 ? recorded.first : recorded.last, let parts = written.parts,
        KeyDecoder.key(key, has: parts)
      else { return }
      // Another error, such as that for a retired case of an enumeration, says nothing about the parts that follow.
      if !(error is WrongParts),
        recorded.contains(where: { error == nil ? $0 == layout : $0.text.hasPrefix(layout.text) })
      {
        return
      }
      throw TableError(rejecting: type, table, [UInt8](key), WrongParts("it was written as \(written.description)"))
    }
    if let rejection, !fitsAnEnd { throw rejection }
  }
}
