// The output of watch, byte for byte as in etcdctl 3.4.

import NeedletailClient
import NeedletailMessages

struct WatchOutput {
  let format: OutputFormat
  var isProtobuf = false
  var hex = false

  func show(_ response: WatchResponse) {
    if isProtobuf { return StandardOutput.write(WatchOutput.known(response)) }
    switch format {
    case .json:
      StandardOutput.writeLine { out in json(response, &out) }
    case .fields:
      let pairs = KeyValueOutput(format: .fields)
      FieldLines.header(response.header)
      for event in response.events {
        StandardOutput.write("\"Type\" : \(WatchOutput.name(event.kind))\n")
        if let previous = event.prevKV { pairs.fields(previous, "Prev") }
        pairs.fields(event.kv, "")
      }
    default:
      let pairs = KeyValueOutput(format: .simple, hex: hex)
      for event in response.events {
        StandardOutput.write(WatchOutput.name(event.kind) + "\n")
        if let previous = event.prevKV { pairs.simple(previous) }
        pairs.simple(event.kv)
      }
    }
  }

  /// Keeps only the fields that etcd's Go client retains.
  private static func known(_ response: WatchResponse) -> WatchResponse {
    var known = WatchResponse()
    if !response.created { known.header = response.header }
    known.events = response.events
    known.compactRevision = response.compactRevision
    known.canceled = response.canceled
    return known
  }

  static func name(_ kind: WatchEvent.Kind) -> String { kind == .put ? "PUT" : "DELETE" }

  /// etcdctl encodes the Go client's own type, so the fields have their Go names and zero values are included.
  private func json(_ response: WatchResponse, _ out: inout OutBuffer) {
    // etcd's client omits the header from the response to a rejected watch.
    let isRejection = response.created
    out.append("{\"Header\":")
    JSONMessages.header(isRejection ? ResponseHeader() : response.header, &out)
    out.append(",\"Events\":")
    if isRejection {
      out.append("null")
    } else {
      out.append("[")
      for (at, event) in response.events.enumerated() {
        if at > 0 { out.append(",") }
        json(event, &out)
      }
      out.append("]")
    }
    out.append(",\"CompactRevision\":\(response.compactRevision),\"Canceled\":\(response.canceled),\"Created\":false}")
  }

  private func json(_ event: WatchEvent, _ out: inout OutBuffer) {
    let pairs = KeyValueOutput(format: .json)
    var object = JSONObject()
    object.number("type", event.kind.rawValue, &out)
    object.member("kv", &out) { pairs.json(event.kv, &$0) }
    if let previous = event.prevKV { object.member("prev_kv", &out) { pairs.json(previous, &$0) } }
    object.close(&out)
  }
}
