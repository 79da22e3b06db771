// Parsing of the `grpc-timeout` header.
import NeedletailTransport
import Testing

struct GRPCTimeoutTests {
  private func read(_ text: String) -> UInt64? {
    Array(text.utf8).withUnsafeBytes { GRPCTimeout.nanoseconds($0) }
  }

  @Test func everyTimeoutUnitConvertsToNanoseconds() {
    #expect(read("1n") == 1 && read("2u") == 2_000 && read("3m") == 3_000_000)
    #expect(read("4S") == 4_000_000_000 && read("5M") == 300_000_000_000 && read("6H") == 21_600_000_000_000)
    #expect(read("0S") == 1)
  }

  /// 64 bits hold 5,124,095 hours.
  @Test func anOverflowingTimeoutSaturates() {
    #expect(read("5124095H") == 18_446_742_000_000_000_000)
    #expect(read("5124096H") == .max && read("99999999H") == .max)
    #expect(read("99999999M") == 5_999_999_940_000_000_000)
  }

  @Test(arguments: ["", "S", "1", "1s", "123456789S", "-1S", "+1S", " 1S", "1 S", "1.5S"])
  func aMalformedTimeoutIsRejected(_ text: String) { #expect(read(text) == nil) }
}
