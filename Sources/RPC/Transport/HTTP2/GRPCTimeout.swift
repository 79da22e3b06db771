// Parses the `grpc-timeout` header: at most eight digits and a unit.
import NeedletailSystem

package enum GRPCTimeout {
  /// Nil if the value is malformed.
  package static func nanoseconds(_ value: UnsafeRawBufferPointer) -> UInt64? {
    guard value.count >= 2, value.count <= 9, let unit = value.last else { return nil }
    var number: UInt64 = 0
    for digit in value.dropLast() {
      guard digit >= UInt8(ascii: "0"), digit <= UInt8(ascii: "9") else { return nil }
      number = number * 10 + UInt64(digit - UInt8(ascii: "0"))
    }
    // Eight digits of hours overflow 64 bits of nanoseconds. A timeout of 0 becomes 1 ns, which also expires
    // immediately.
    return nanoseconds(per: unit).map { max(1, number.multipliedClamped(by: $0)) }
  }

  /// As etcd's JSON gateway parses it: the number is any signed 64-bit integer, and 0 means no timeout.
  package static func gatewayNanoseconds(_ value: UnsafeRawBufferPointer) -> UInt64? {
    guard let unit = value.last.flatMap(nanoseconds(per:)),
      let number = Int64(String(decoding: value.dropLast(), as: UTF8.self))
    else { return nil }
    return number < 0 ? 1 : UInt64(number).multipliedClamped(by: unit)
  }

  @inline(__always)
  private static func nanoseconds(per unit: UInt8) -> UInt64? {
    switch unit {
    case UInt8(ascii: "n"): 1
    case UInt8(ascii: "u"): 1_000
    case UInt8(ascii: "m"): 1_000_000
    case UInt8(ascii: "S"): 1_000_000_000
    case UInt8(ascii: "M"): 60_000_000_000
    case UInt8(ascii: "H"): 3_600_000_000_000
    default: nil
    }
  }
}
