// Encodes an error message for the `grpc-message` header. UTF-8 bytes that are not printable ASCII, and %, become %XX.
import NeedletailSystem

package enum GRPCText {
  /// A size that clients accept in a field and that fits in one frame. Longer text is truncated.
  private static var bytesMax: Int { 8 << 10 }

  package static func encode(_ text: String, into out: inout OutBuffer) {
    for byte in text.utf8 {
      if out.count > bytesMax - 3 { return }
      if byte >= 0x20, byte < 0x7f, byte != UInt8(ascii: "%") {
        out.append(byte: byte)
      } else {
        out.append(byte: UInt8(ascii: "%"))
        out.append(byte: digit(byte >> 4))
        out.append(byte: digit(byte & 15))
      }
    }
  }

  private static func digit(_ value: UInt8) -> UInt8 {
    value < 10 ? UInt8(ascii: "0") + value : UInt8(ascii: "A") + value - 10
  }
}
