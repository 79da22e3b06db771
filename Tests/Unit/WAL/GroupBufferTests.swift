// A group buffer clears only what earlier groups have used. Its padding must be zeros all the same.

import Testing

@testable import NeedletailWAL

struct GroupBufferTests {
  /// The last size exceeds the buffer. A group that is reset without a seal leaves its bytes too.
  @Test(arguments: [true, false], [3000, 9000, 40_000])
  func aReusedWALWriteBufferIsZeroPaddedAfterItsLastRecord(isSealed: Bool, earlierSize: Int) {
    let buffer = GroupBuffer(slot: 0, capacity: 16 << 10)
    let start = LogPosition(generation: 1, offset: 4096)
    for size in [earlierSize, 10, 4200] {
      [UInt8](repeating: 0xFF, count: size).withUnsafeBytes {
        buffer.append(kind: .entry, index: 1, term: 1, payload: $0)
      }
      if isSealed || size != earlierSize {
        let bytes = buffer.seal(at: start, durable: start, last: LogMark(), chain: 0, salt: 0).bytes
        let isZeros = bytes[buffer.used...].allSatisfy { $0 == 0 }
        #expect(isZeros, "a record of \(size) bytes")
      }
      buffer.reset()
    }
  }
}
