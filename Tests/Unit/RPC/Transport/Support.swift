// Helpers shared by the tests of messages and frames.

import NeedletailTransport
@_exported import TestSupport

/// Bytes written as hexadecimal digits.
func hex(_ text: String) -> [UInt8] {
  let digits = text.compactMap(\.hexDigitValue)
  precondition(digits.count == text.count && digits.count % 2 == 0, "odd hexadecimal text in a test")
  return stride(from: 0, to: digits.count, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
}

/// Calls `body` with the bytes in memory of exactly their size, so that a sanitizer sees a read beyond them.
func withExactBytes<R, E: Error>(
  _ bytes: [UInt8], _ body: (UnsafeRawBufferPointer) throws(E) -> R
) throws(E) -> R {
  let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: bytes.count, alignment: 1)
  defer { copy.deallocate() }
  copy.copyBytes(from: bytes)
  return try body(UnsafeRawBufferPointer(copy))
}

extension UnsafeRawBufferPointer {
  var array: [UInt8] { [UInt8](self) }
}
