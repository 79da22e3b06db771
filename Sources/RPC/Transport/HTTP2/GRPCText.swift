// Encodes an error message for the `grpc-message` header. UTF-8 bytes that are not printable ASCII, and %, become %XX.
import NeedletailSystem

package enum GRPCText {
  /// A size that clients accept in a field and that fits in one frame. Longer text is truncated.
  private static var bytesMax: Int { 8 << 10 }

  private static let escapes = Escapes { byte in
    Escapes.printable(byte).flatMap { $0 == "%" ? nil : String($0) } ?? "%" + Escapes.digits(byte).uppercased()
  }

  package static func encode(_ text: String, into out: inout OutBuffer) {
    for byte in text.utf8 where out.count <= bytesMax - 3 {
      withUnsafeBytes(of: byte) { out.append($0, as: escapes) }
    }
  }
}
