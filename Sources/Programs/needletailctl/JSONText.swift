// Writes JSON as Go's encoder does: fields in message order, zero values omitted, bytes in base64.

import NeedletailMessages

/// Writes the members of one object. The typed methods omit zero values.
struct JSONObject {
  private var isFirst = true

  mutating func member(_ name: String, _ out: inout OutBuffer, _ body: (inout OutBuffer) -> Void) {
    out.append(isFirst ? "{\"" : ",\"")
    isFirst = false
    out.append(name)
    out.append("\":")
    body(&out)
  }

  mutating func number(_ name: String, _ value: some BinaryInteger, _ out: inout OutBuffer) {
    if value != 0 { member(name, &out) { $0.append(String(value)) } }
  }

  /// A member or cluster ID. In hexadecimal it is a string, which JSON tools cannot round.
  mutating func id(_ name: String, _ value: UInt64, hex: Bool, _ out: inout OutBuffer) {
    if hex { text(name, String(value, radix: 16), &out) } else { number(name, value, &out) }
  }

  mutating func boolean(_ name: String, _ value: Bool, _ out: inout OutBuffer) {
    if value { member(name, &out) { $0.append("true") } }
  }

  mutating func bytes(_ name: String, _ value: [UInt8], _ out: inout OutBuffer) {
    if !value.isEmpty {
      member(name, &out) {
        $0.append(byte: UInt8(ascii: "\""))
        Base64.encode(value, into: &$0)
        $0.append(byte: UInt8(ascii: "\""))
      }
    }
  }

  mutating func text(_ name: String, _ value: String, _ out: inout OutBuffer) {
    if !value.isEmpty { member(name, &out) { $0.appendJSONString(Array(value.utf8), escapingHTML: true) } }
  }

  mutating func members(of header: ResponseHeader, hex: Bool = false, _ out: inout OutBuffer) {
    id("cluster_id", header.clusterID, hex: hex, &out)
    id("member_id", header.memberID, hex: hex, &out)
    number("revision", header.revision, &out)
    number("raft_term", header.raftTerm, &out)
  }

  mutating func close(_ out: inout OutBuffer) { out.append(isFirst ? "{}" : "}") }
}

enum JSONText {
  static func array<Element>(
    _ elements: [Element], _ out: inout OutBuffer, _ append: (Element, inout OutBuffer) -> Void
  ) {
    for (at, element) in elements.enumerated() {
      out.append(at == 0 ? "[" : ",")
      append(element, &out)
    }
    out.append("]")
  }
}
