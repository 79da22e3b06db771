// CRC-32C: the known value, and the three-lane loop against the bitwise one at all lengths around its lanes. And the
// checksum of large values.

import CNeedletail
import Testing

@testable import NeedletailBackend

struct ChecksumTests {
  @Test func crc32cMatchesTheStandardCheckValue() {
    let text = Array("123456789".utf8)
    #expect(text.withUnsafeBytes { nt_crc32c(0, $0.baseAddress!, $0.count) } == 0xE306_9283)
  }

  /// The function in docs/internals/format.md gives these.
  @Test(arguments: [(4096, 0x2F25_99F0), (5001, 0xCF32_A376), (1048583, 0xD5FC_9BA1)] as [(Int, UInt32)])
  func aValuesChecksumIsAsSpecified(length: Int, expected: UInt32) {
    #expect(ValueChecksum.of((0..<length).map { UInt8($0 % 251) }, length) == expected)
  }

  @Test func eachBitOfAValueChangesItsChecksum() {
    let checksums = (0...8 * 200).map { bit in
      ValueChecksum.of((0..<200).map { $0 == bit / 8 ? 1 << UInt8(bit % 8) : UInt8(0) }, 200)
    }
    #expect(Set(checksums).count == checksums.count)
  }

  @Test func acceleratedCRCMatchesTheBitwiseCRC() {
    var random = SeededGenerator(21)
    let bytes = (0..<9000).map { _ in UInt8(truncatingIfNeeded: random.next()) }
    let lengths = Array(0..<600) + Array(1000..<1030) + Array(4070..<4110) + Array(8150..<8180) + [8990]
    bytes.withUnsafeBytes { bytes in
      let start = bytes.baseAddress!
      for length in lengths {
        let offset = random.below(10)
        let seed = UInt32(truncatingIfNeeded: random.next())
        #expect(nt_crc32c(seed, start + offset, length) == nt_crc32c_soft(seed, start + offset, length), "\(length)")
        let nowhere = UnsafeRawPointer(bitPattern: 64)
        #expect(nt_crc32c_fetching(seed, start, length, start, nowhere) == nt_crc32c(seed, start, length))
      }
    }
  }
}
