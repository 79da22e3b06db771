// Formats errno values for error messages.
import Glibc

/// The system's message for an errno value.
func systemMessage(_ code: Int32) -> String {
  var buffer = [CChar](repeating: 0, count: 128)
  // Swift imports the XSI variant of strerror_r, which returns a status, not the GNU variant, which returns a pointer.
  guard strerror_r(code, &buffer, buffer.count) == 0 else { return "error \(code)" }
  let bytes = buffer.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }
  return "\(String(decoding: bytes, as: UTF8.self)) (errno \(code))"
}
