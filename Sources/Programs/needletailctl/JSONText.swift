// Writes JSON as Go's encoder does: fields in message order, zero values omitted, bytes in base64.

import NeedletailMessages

/// The typed methods omit zero values.
extension JSONObject {
  @inline(__always) mutating func member(
    _ name: StaticString, _ out: inout OutBuffer, _ body: (inout OutBuffer) -> Void
  ) {
    begin(name, &out)
    body(&out)
  }

  /// A member or cluster ID. In hexadecimal it is a string, which JSON tools cannot round.
  mutating func id(_ name: StaticString, _ value: UInt64, hex: Bool, _ out: inout OutBuffer) {
    if hex { text(name, String(value, radix: 16), &out) } else { number(name, value, &out) }
  }

  mutating func boolean(_ name: StaticString, _ value: Bool, _ out: inout OutBuffer) {
    if value { member(name, &out) { $0.append("true") } }
  }

  mutating func bytes(_ name: StaticString, _ value: [UInt8], _ out: inout OutBuffer) {
    if !value.isEmpty { member(name, &out) { JSONText.bytes(value, &$0) } }
  }

  mutating func text(_ name: StaticString, _ value: String, _ out: inout OutBuffer) {
    if !value.isEmpty { member(name, &out) { $0.appendJSONString(value) } }
  }

  mutating func members(of header: ResponseHeader, hex: Bool = false, _ out: inout OutBuffer) {
    id("cluster_id", header.clusterID, hex: hex, &out)
    id("member_id", header.memberID, hex: hex, &out)
    number("revision", header.revision, &out)
    number("raft_term", header.raftTerm, &out)
  }
}

enum JSONText {
  static func bytes(_ bytes: [UInt8], _ out: inout OutBuffer) {
    out.append("\"")
    bytes.withBytes { Base64.encode($0, into: &out) }
    out.append("\"")
  }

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
