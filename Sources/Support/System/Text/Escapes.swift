// Writes bytes as text, by a table that has the replacement of each byte.

/// A table lasts as long as the process, so keep it in a static constant.
package struct Escapes: @unchecked Sendable {
  /// Up to seven bytes of text, and their number in the last byte.
  fileprivate let table = UnsafeMutablePointer<UInt64>.allocate(capacity: 256)

  /// A byte whose text is empty is left to the caller of `append`.
  package init(_ text: (UInt8) -> String) {
    for byte in UInt8.min...UInt8.max {
      let text = text(byte).utf8
      precondition(text.count < 8)
      table[Int(byte)] = text.reversed().reduce(0) { $0 << 8 | UInt64($1) } | UInt64(text.count) << 56
    }
  }

  /// Printable ASCII stays, unless it is in `except`. Other bytes become `prefix` and two hexadecimal digits.
  package init(printableExcept except: String, prefix: String = #"\x"#) {
    self.init { Self.printable($0).flatMap { except.contains($0) ? nil : String($0) } ?? prefix + Self.digits($0) }
  }

  package static let hex = Escapes(digits)

  package static func digits(_ byte: UInt8) -> String { zeroPadded(byte, to: 2, radix: 16) }

  package static func printable(_ byte: UInt8) -> Character? { 0x20..<0x7F ~= byte ? Character(.init(byte)) : nil }

  /// The same table, but bytes beyond ASCII stay as they are, except `stop`, whose text is empty.
  package func keepingUTF8(except stop: UInt8? = nil) -> Escapes {
    for byte in UInt8(0x80)...UInt8.max { table[Int(byte)] = byte == stop ? 0 : UInt64(byte) | 1 << 56 }
    return self
  }

  package func text(of bytes: some Sequence<UInt8>) -> String {
    String(building: { out in Array(bytes).withBytes { out.append($0, as: self) } })
  }

  /// Needs room for eight bytes.
  @inline(__always) func put(_ byte: UInt8, at end: inout UnsafeMutableRawPointer) -> Bool {
    let entry = table[Int(byte)]
    end.storeBytes(of: entry.littleEndian, as: UInt64.self)
    end += Int(entry >> 56)
    return entry >> 56 != 0
  }

  /// Leaves `end` as it is unless all four bytes have text.
  @inline(__always) fileprivate func put(four bytes: UnsafeRawPointer, at end: inout UnsafeMutableRawPointer) -> Bool {
    let bytes = bytes.assumingMemoryBound(to: UInt8.self)
    var next = end
    guard put(bytes[0], at: &next), put(bytes[1], at: &next), put(bytes[2], at: &next), put(bytes[3], at: &next) else {
      return false
    }
    end = next
    return true
  }
}

extension OutBuffer {
  package mutating func append(_ bytes: UnsafeRawBufferPointer, as escapes: Escapes) {
    append(bytes, as: escapes) { _, _ in 1 }
  }

  /// `character` gets the rest from a byte without text on. It consumes up to four bytes and returns their number, and
  /// has room for eight for each.
  @inline(__always) mutating func append(
    _ bytes: UnsafeRawBufferPointer, as escapes: Escapes,
    character: (_ rest: UnsafeRawBufferPointer, _ end: inout UnsafeMutableRawPointer) -> Int
  ) {
    var done = 0
    while done < bytes.count {
      // In pieces, because the worst case of a large value would count against the memory budget.
      let limit = min(bytes.count, done &+ 512)
      let start = reserve(8 &* (limit &- done &+ 3))
      var end = start
      while done < limit {
        // Four bytes at a time save most of the loop's own instructions.
        while done &+ 4 <= limit, escapes.put(four: bytes.baseAddress.unsafelyUnwrapped + done, at: &end) { done &+= 4 }
        guard done < limit else { break }
        done &+= escapes.put(bytes[done], at: &end) ? 1 : character(bytes.after(done), &end)
      }
      advance(end - start)
    }
  }
}

extension UnsafeMutableRawPointer {
  /// Copies a character of two to four bytes, and moves past it.
  @inline(__always) mutating func put(character bytes: UnsafeRawBufferPointer, size: Int) {
    storeBytes(of: bytes.loadUnaligned(as: UInt16.self), as: UInt16.self)
    storeBytes(
      of: bytes.loadUnaligned(fromByteOffset: size &- 2, as: UInt16.self), toByteOffset: size &- 2, as: UInt16.self)
    self += size
  }

  @inlinable @inline(__always) package mutating func put(_ text: StaticString) {
    copyMemory(from: text.utf8Start, byteCount: text.utf8CodeUnitCount)
    self += text.utf8CodeUnitCount
  }
}

package enum Hex {
  /// Negative for a byte that is no digit.
  private static let values = InlineArray<256, Int16> { Int16(Character(.init(UInt8($0))).hexDigitValue ?? -256) }

  package static func value(_ digit: UInt8) -> UInt8? { UInt8(exactly: values[Int(digit)]) }

  /// Replaces the start of `text` with the bytes that it spells. Nil unless it consists of pairs of digits.
  package static func decode(inPlace text: UnsafeMutableRawBufferPointer) -> UnsafeRawBufferPointer? {
    var all: Int16 = 0
    for at in 0..<text.count / 2 {
      let byte = values[Int(text[2 &* at])] &<< 4 | values[Int(text[2 &* at &+ 1])]
      (text[at], all) = (UInt8(truncatingIfNeeded: byte), all | byte)
    }
    return all >= 0 && text.count % 2 == 0
      ? UnsafeRawBufferPointer(rebasing: text[..<(text.count / 2)]) : nil
  }
}
