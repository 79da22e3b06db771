// Messages as the fuzzer's bytes tell them: fields that there are with what they may hold, numbers mostly at the ends of what fits,
// and now and then anything else.
@testable import NeedletailMessages
@testable import NeedletailSystem
@testable import NeedletailTransport

extension Input {
  /// Where sums, products and conversions end.
  private static let edges: [UInt64] = [
    0, 1, 2, 3, 7, 100, 1 << 16, UInt64(Int32.max), 1 << 31, UInt64(UInt32.max), 1 << 32, 1 << 53,
    UInt64(Int64.max) - 1, UInt64(Int64.max), 1 << 63, (1 << 63) + 1, UInt64.max - 1, UInt64.max,
  ]

  mutating func anyNumber() -> UInt64 {
    let choice = Int(byte())
    return choice < 2 * Input.edges.count ? Input.edges[choice % Input.edges.count] : number(choice & 7 + 1)
  }

  /// Short keys, so that some meet.
  mutating func anyBytes() -> [UInt8] {
    let choice = byte()
    return choice < 200 ? Array("ab\0".utf8.prefix(Int(choice & 3))) : take(Int(byte() & 31))
  }

  /// A message of that shape in its wire form.
  mutating func message(_ shape: MessageDescriptor, depth: Int = 0) -> [UInt8] {
    var out: [UInt8] = []
    for field in shape.fields where byte() & 3 != 0 {
      for _ in 0..<(field.isRepeated ? Int(byte() & 3) : 1) { append(field, to: &out, depth) }
    }
    if byte() > 250 { out += take(Int(byte() & 15)) }
    return out
  }

  private mutating func append(_ field: MessageField, to out: inout [UInt8], _ depth: Int) {
    switch field.kind {
    case .bytes, .string: Input.append(field.number, anyBytes(), to: &out)
    case .message(let shape):
      let body = depth < 6 ? message(shape.pointee, depth: depth + 1) : []
      Input.append(field.number, body, to: &out)
    case .bool: Input.append(field.number, UInt64(byte() & 1), to: &out)
    case .enumeration: Input.append(field.number, byte() > 240 ? anyNumber() : UInt64(byte() & 7), to: &out)
    case .int64, .uint64, .uint32: Input.append(field.number, anyNumber(), to: &out)
    }
  }

  private static func append(_ number: Int, _ body: [UInt8], to out: inout [UInt8]) {
    varint(UInt64(number) << 3 | 2, to: &out)
    varint(UInt64(body.count), to: &out)
    out += body
  }

  private static func append(_ number: Int, _ value: UInt64, to out: inout [UInt8]) {
    varint(UInt64(number) << 3, to: &out)
    varint(value, to: &out)
  }

  private static func varint(_ value: UInt64, to out: inout [UInt8]) {
    var rest = value
    while rest >= 0x80 {
      out.append(UInt8(truncatingIfNeeded: rest) | 0x80)
      rest >>= 7
    }
    out.append(UInt8(truncatingIfNeeded: rest))
  }
}
