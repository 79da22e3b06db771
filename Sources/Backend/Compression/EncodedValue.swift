// A value as a compressed tree stores it. docs/internals/format-compression.md has the layout.
//
// A value that does not compress is stored unchanged, unless it begins with the marker. So it needs no copy, and one of
// 4,096 bytes still fits in a page.

import Glibc

enum EncodedValue {
  case verbatim(UnsafeRawBufferPointer)
  /// `dictionary` counts from 1.
  case coded(dictionary: Int, length: Int, codes: UnsafeRawBufferPointer)

  /// Neither UTF-8 nor MessagePack uses this byte.
  private static var marker: UInt8 { 0xC1 }
  /// The marker, and a varint of 35 bits.
  private static var headerMax: Int { 6 }
  private static var partMax: Int { 64 << 10 }
  static var dictionariesMax: Int { 15 }

  /// Nil if the header is invalid.
  @inline(__always) init?(_ stored: UnsafeRawBufferPointer) {
    guard stored.first == Self.marker else {
      self = .verbatim(stored)
      return
    }
    var (header, size) = (0, 1)
    repeat {
      guard size < min(stored.count, Self.headerMax) else { return nil }
      header |= Int(stored[size] & 0x7F) &<< (7 &* (size &- 1))
      size &+= 1
    } while stored[size &- 1] >= 0x80
    let (dictionary, length) = (header & 15, header >> 4)
    let rest = UnsafeRawBufferPointer(start: stored.baseAddress.unsafelyUnwrapped + size, count: stored.count &- size)
    // The bound keeps a damaged length from causing a large allocation.
    if dictionary != 0, rest.count & 1 == 0, length <= rest.count / 2 &* SymbolTable.lengthMax {
      self = .coded(dictionary: dictionary, length: length, codes: rest)
    } else if header == 0 {
      self = .verbatim(rest)
    } else {
      return nil
    }
  }

  var length: Int {
    switch self {
    case .verbatim(let value): value.count
    case .coded(_, let length, _): length
    }
  }

  /// The stored form of a value without codes. It is `value` itself, or lies in `buffer`.
  static func escape(_ value: UnsafeRawBufferPointer, _ buffer: inout ScratchBuffer) throws(DatabaseError)
    -> UnsafeRawBufferPointer
  {
    guard value.first == marker else { return value }
    let stored = try buffer.room(bytes: 2 + value.count)
    (stored[0], stored[1]) = (marker, 0)
    UnsafeMutableRawBufferPointer(rebasing: stored[2...]).copyMemory(from: value)
    return UnsafeRawBufferPointer(stored)
  }

  /// The stored form of a value in `buffer`, or nil unless the codes save an eighth.
  static func encode(
    _ value: UnsafeRawBufferPointer, dictionary: Int, _ table: SymbolTable.View, _ matcher: borrowing SymbolMatcher,
    _ buffer: inout ScratchBuffer
  ) throws(DatabaseError) -> UnsafeRawBufferPointer? {
    guard let source = value.baseAddress else { return nil }
    let (length, sizeMax) = (value.count, value.count - value.count / 8)
    // Each part of the value is copied, because a search needs padding. Its codes are then decoded to that place.
    let textSize = min(length, partMax) + max(SymbolMatcher.padding, SymbolTable.View.slack)
    let text = try buffer.room(bytes: textSize + headerMax + sizeMax).baseAddress.unsafelyUnwrapped
    let stored = text + textSize
    var size = writeHeader(length << 4 | dictionary, to: stored)
    for start in stride(from: 0, to: length, by: partMax) {
      let (count, codes) = (min(partMax, length - start), size)
      text.copyMemory(from: source + start, byteCount: count)
      (text + count).initializeMemory(as: UInt8.self, repeating: 0, count: SymbolMatcher.padding)
      var read = 0
      while read < count {
        // The second test gives up early on random bytes, whose codes take twice their space.
        guard size &+ 2 <= sizeMax, size <= start &+ read &+ length / 8 &+ 32 else { return nil }
        let symbol = matcher.longest(text + read, count: count &- read)
        stored.storeBytes(of: UInt16(truncatingIfNeeded: symbol.code).littleEndian, toByteOffset: size, as: UInt16.self)
        (read, size) = (read &+ symbol.length, size &+ 2)
      }
      guard table.decode(stored + codes, count: (size - codes) / 2, to: text, length: count),
        memcmp(text, source + start, count) == 0
      else { return nil }
    }
    return size <= sizeMax ? UnsafeRawBufferPointer(start: stored, count: size) : nil
  }

  /// Returns its size.
  private static func writeHeader(_ header: Int, to stored: UnsafeMutableRawPointer) -> Int {
    stored.storeBytes(of: marker, as: UInt8.self)
    var (rest, size) = (header, 1)
    repeat {
      stored.storeBytes(of: UInt8(rest & 0x7F | (rest > 0x7F ? 0x80 : 0)), toByteOffset: size, as: UInt8.self)
      (rest, size) = (rest >> 7, size + 1)
    } while rest != 0
    return size
  }
}
