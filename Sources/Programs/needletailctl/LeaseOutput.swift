// The output of the lease commands, byte for byte as in etcdctl 3.4.

import NeedletailClient
import NeedletailMessages

struct LeaseOutput {
  let format: OutputFormat
  /// Protobuf output contains only the header, as in etcdctl, whose lease response types encode as their embedded
  /// header.
  var isProtobuf = false

  static func hex(_ id: Int64) -> String { zeroPadded(UInt64(bitPattern: id), to: 16, radix: 16) }

  func granted(_ response: LeaseResponse) {
    if isProtobuf { return StandardOutput.write(response.header) }
    switch format {
    case .json:
      object(response.header) { object, out in
        LeaseOutput.number("ID", response.id, &object, &out)
        LeaseOutput.number("TTL", response.ttl, &object, &out)
        object.member("Error", &out) { $0.append("\"\"") }
      }
    case .fields: fields(response.header, [("ID", response.id), ("TTL", response.ttl)])
    default:
      StandardOutput.write("lease \(LeaseOutput.hex(response.id)) granted with TTL(\(response.ttl)s)\n")
    }
  }

  func revoked(_ id: Int64, _ response: LeaseResponse) {
    switch format {
    case .json:
      StandardOutput.writeLine { out in
        var object = JSONObject()
        object.member("header", &out) { JSONMessages.header(response.header, &$0) }
        object.close(&out)
      }
    case .fields: fields(response.header, [])
    default: StandardOutput.write("lease \(LeaseOutput.hex(id)) revoked\n")
    }
  }

  func keptAlive(_ response: LeaseResponse) {
    if isProtobuf { return StandardOutput.write(response.header) }
    switch format {
    case .json:
      object(response.header) { object, out in
        LeaseOutput.number("ID", response.id, &object, &out)
        LeaseOutput.number("TTL", response.ttl, &object, &out)
      }
    case .fields: fields(response.header, [("ID", response.id), ("TTL", response.ttl)])
    default:
      StandardOutput.write("lease \(LeaseOutput.hex(response.id)) keepalived with TTL(\(response.ttl))\n")
    }
  }

  func timeToLive(_ response: LeaseResponse, keys: Bool) {
    if isProtobuf { return StandardOutput.write(response.header) }
    switch format {
    case .json:
      object(response.header) { object, out in
        LeaseOutput.number("id", response.id, &object, &out)
        LeaseOutput.number("ttl", response.ttl, &object, &out)
        LeaseOutput.number("granted-ttl", response.grantedTTL, &object, &out)
        object.member("keys", &out) { LeaseOutput.keys(response.keys, &$0) }
      }
    case .fields:
      fields(response.header, [("ID", response.id), ("TTL", response.ttl), ("GrantedTTL", response.grantedTTL)])
      for key in response.keys {
        StandardOutput.write { out in
          out.append("\"Key\" : ")
          out.appendQuoted(key)
          out.append("\n")
        }
      }
    default:
      let name = LeaseOutput.hex(response.id)
      guard response.ttl > 0 || response.grantedTTL > 0 else {
        return StandardOutput.write("lease \(name) already expired\n")
      }
      StandardOutput.write { out in
        out.append("lease \(name) granted with TTL(\(response.grantedTTL)s), remaining(\(response.ttl)s)")
        if keys {
          out.append(", attached keys([")
          for (at, key) in response.keys.enumerated() {
            if at > 0 { out.append(" ") }
            key.withUnsafeBytes { out.append($0) }
          }
          out.append("])")
        }
        out.append("\n")
      }
    }
  }

  func list(_ response: LeaseListResponse) {
    if isProtobuf { return StandardOutput.write(response.header) }
    switch format {
    case .json:
      object(response.header) { object, out in
        object.member("leases", &out) { out in
          out.append("[" + response.ids.map { "{\"id\":\($0)}" }.joined(separator: ",") + "]")
        }
      }
    case .fields: fields(response.header, response.ids.map { ("ID", $0) })
    default:
      StandardOutput.write("found \(response.ids.count) leases\n")
      for id in response.ids { StandardOutput.write(LeaseOutput.hex(id) + "\n") }
    }
  }

  // MARK: Helpers

  /// Writes an object with the header's fields inlined. The response's own fields are written even if they are zero.
  private func object(_ header: ResponseHeader, _ body: (inout JSONObject, inout OutBuffer) -> Void) {
    StandardOutput.writeLine { out in
      var object = JSONObject()
      object.members(of: header, &out)
      body(&object, &out)
      object.close(&out)
    }
  }

  private static func number(_ name: StaticString, _ value: Int64, _ object: inout JSONObject, _ out: inout OutBuffer) {
    object.member(name, &out) { $0.append(decimal: value) }
  }

  /// Go encodes an empty key list as null.
  private static func keys(_ keys: [[UInt8]], _ out: inout OutBuffer) {
    guard !keys.isEmpty else { return out.append("null") }
    JSONText.array(keys, &out, JSONText.bytes)
  }

  private func fields(_ header: ResponseHeader, _ numbers: [(String, Int64)]) {
    FieldLines.header(header)
    for (name, value) in numbers { StandardOutput.write("\"\(name)\" : \(value)\n") }
  }
}
