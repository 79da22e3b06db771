// Quotes bytes like Go's %q.

import Glibc
import Synchronization

extension OutBuffer {
  package mutating func appendQuoted(_ bytes: [UInt8]) {
    append("\"")
    bytes.withBytes { appendGoEscaped($0) }
    append("\"")
  }

  /// Without the quotes. Printable characters stay, others get escapes such as \u00a0, and invalid UTF-8 becomes \xff.
  package mutating func appendGoEscaped(_ bytes: UnsafeRawBufferPointer) {
    let (hex, printable) = (Escapes.goHex, Self.printable)
    append(bytes, as: Self.goEscapes) { rest, end in
      guard let (scalar, size) = Self.character(rest) else {
        _ = hex.put(rest[0], at: &end)
        return 1
      }
      if printable[Int(scalar.value)].load(ordering: .relaxed) || Self.lookUpPrintable(scalar) {
        end.put(character: rest, size: size)
      } else {
        end.put(size < 4 ? #"\u"# : #"\U"#)
        withUnsafeBytes(of: scalar.value.bigEndian) {
          for byte in $0[(size < 4 ? 2 : 0)...] { _ = Escapes.hex.put(byte, at: &end) }
        }
      }
      return size
    }
  }

  /// Nil unless the bytes begin with valid UTF-8. The standard library's parser takes several times as long.
  @inline(__always) private static func character(_ bytes: UnsafeRawBufferPointer) -> (Unicode.Scalar, size: Int)? {
    let size = (~bytes[0]).leadingZeroBitCount
    var value = UInt32(bytes[0] & (0x7F &>> size))
    for at in 1..<size {
      guard at < bytes.count, bytes[at] & 0xC0 == 0x80 else { return nil }
      value = value &<< 6 | UInt32(bytes[at] & 0x3F)
    }
    return Unicode.Scalar(value).flatMap { UTF8.width($0) == size ? ($0, size) : nil }
  }

  /// Only the bytes that can begin a character beyond ASCII have no text.
  private static let goEscapes = Escapes { byte in
    if let place = [7, 8, 9, 10, 11, 12, 13, 34, 92].firstIndex(of: byte) { return "\\\(Array(#"abtnvfr"\"#)[place])" }
    return 0xC2...0xF4 ~= byte ? "" : Escapes.printable(byte).map(String.init) ?? #"\x"# + Escapes.digits(byte)
  }

  /// The characters that are known to be printable, because looking one up takes longer than writing ten.
  private nonisolated(unsafe) static let printable = calloc(0x11_0000, 1).bindMemory(
    to: Atomic<Bool>.self, capacity: 0x11_0000)

  /// Go's unicode.IsPrint, for a character beyond ASCII.
  private static func lookUpPrintable(_ scalar: Unicode.Scalar) -> Bool {
    switch scalar.properties.generalCategory {
    case .control, .format, .privateUse, .unassigned, .spaceSeparator, .lineSeparator, .paragraphSeparator: return false
    default: printable[Int(scalar.value)].store(true, ordering: .relaxed)
    }
    return true
  }
}

extension Escapes {
  package static let goHex = Escapes { #"\x"# + digits($0) }
}
