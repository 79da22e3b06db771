// Nodes and events of the v2 API as JSON, in etcd's order of fields.
import NeedletailSystem

extension V2Node {
  /// Appends the fields that precede a directory's children. The remaining TTL is computed from `now_ns`.
  func appendHead(
    key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer?, now_ns: Int64, _ object: inout JSONObject,
    _ out: inout OutBuffer
  ) {
    if !key.isEmpty {
      object.begin("key", &out)
      out.appendJSONString(key)
    }
    if isDirectory {
      object.begin("dir", &out)
      out.append("true")
    } else if let value {
      object.begin("value", &out)
      out.appendJSONString(value)
    }
    guard expiration_ns != 0 else { return }
    object.begin("expiration", &out)
    out.appendJSONString(V2Time.text(expiration_ns))
    let left_ns = expiration_ns &- now_ns
    object.number("ttl", left_ns / V2Time.second_ns + (left_ns % V2Time.second_ns > 0 ? 1 : 0), &out)
  }

  /// Appends the fields that follow a directory's children.
  func appendTail(_ object: inout JSONObject, _ out: inout OutBuffer) {
    object.number("modifiedIndex", modified, &out)
    object.number("createdIndex", created, &out)
    object.close(&out)
  }

  /// Appends the node without its children.
  func append(_ path: V2Path, showsValue: Bool = true, now_ns: Int64, to out: inout OutBuffer) {
    var object = JSONObject()
    path.bytes.withBytes { key in
      value.withBytes { appendHead(key: key, value: showsValue ? $0 : nil, now_ns: now_ns, &object, &out) }
    }
    appendTail(&object, &out)
  }
}

package enum V2Time {
  static let second_ns: Int64 = 1_000_000_000
  /// The year 2000. As in etcd, an earlier expiry time means that the key never expires.
  static let earliest_ns: Int64 = 946_684_800 * second_ns

  /// RFC 3339 in UTC, without zeros at the end of the fraction.
  package static func text(_ time_ns: Int64) -> String {
    let fraction = time_ns % second_ns < 0 ? time_ns % second_ns + second_ns : time_ns % second_ns
    return utcText(Int((time_ns - fraction) / second_ns)) + fractionText(fraction, digits: 9) + "Z"
  }
}
