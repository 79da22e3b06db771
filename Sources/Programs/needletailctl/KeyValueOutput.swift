// The output of get, put, del and txn. The JSON and fields formats match etcdctl 3.4 byte for byte.

import NeedletailClient
import NeedletailMessages

struct KeyValueOutput {
  let format: OutputFormat
  /// Prints bytes as \x.. escapes in the simple and table formats. The other formats have their own encoding.
  var hex = false
  var valueOnly = false
  var countOnly = false

  // MARK: Responses

  func range(_ response: RangeResponse) {
    switch format {
    case .simple:
      if countOnly { return StandardOutput.write("\(response.count)\n") }
      for pair in response.kvs { simple(pair) }
    case .json:
      StandardOutput.writeLine { out in json(response, &out) }
    case .fields:
      fields(response.header)
      for pair in response.kvs { fields(pair, "") }
      StandardOutput.write("\"More\" : \(response.more)\n\"Count\" : \(response.count)\n")
    case .table:
      table(response)
    }
  }

  func put(_ response: PutResponse) throws(Failure) {
    switch format {
    case .simple:
      StandardOutput.write("OK\n")
      if let pair = response.prevKV { simple(pair) }
    case .json:
      StandardOutput.writeLine { out in json(response, &out) }
    case .fields:
      fields(response.header)
      if let pair = response.prevKV { fields(pair, "Prev") }
    case .table: throw KeyValueOutput.noTable
    }
  }

  func deleteRange(_ response: DeleteRangeResponse) throws(Failure) {
    switch format {
    case .simple:
      StandardOutput.write("\(response.deleted)\n")
      for pair in response.prevKVs { simple(pair) }
    case .json:
      StandardOutput.writeLine { out in json(response, &out) }
    case .fields:
      fields(response.header)
      StandardOutput.write("\"Deleted\" : \(response.deleted)\n")
      for pair in response.prevKVs { fields(pair, "Prev") }
    case .table: throw KeyValueOutput.noTable
    }
  }

  /// Prints each response of the executed branch as its own command would.
  func txn(_ response: TxnResponse) throws(Failure) {
    switch format {
    case .simple:
      StandardOutput.write(response.succeeded ? "SUCCESS\n" : "FAILURE\n")
      for result in response.responses {
        StandardOutput.write("\n")
        try show(result)
      }
    case .json:
      StandardOutput.writeLine { out in json(response, &out) }
    case .fields:
      fields(response.header)
      StandardOutput.write("\"Succeeded\" : \(response.succeeded)\n")
      for result in response.responses { try show(result) }
    case .table: throw KeyValueOutput.noTable
    }
  }

  private func show(_ result: TxnAnswer) throws(Failure) {
    switch result {
    case .range(let response): range(response)
    case .put(let response): try put(response)
    case .deleteRange(let response): try deleteRange(response)
    case .txn(let response): try txn(response)
    case .unknown: StandardOutput.write("unexpected response\n")
    }
  }

  private func json(_ response: TxnResponse, _ out: inout OutBuffer) {
    var object = JSONObject()
    object.member("header", &out) { json(response.header, &$0) }
    object.boolean("succeeded", response.succeeded, &out)
    if !response.responses.isEmpty {
      object.member("responses", &out) { out in
        JSONText.array(response.responses, &out) { result, out in json(result, &out) }
      }
    }
    object.close(&out)
  }

  /// Go's encoder writes the oneof field and its wrapper under their Go names.
  private func json(_ result: TxnAnswer, _ out: inout OutBuffer) {
    out.append("{\"Response\":{")
    switch result {
    case .range(let response):
      out.append("\"ResponseRange\":")
      json(response, &out)
    case .put(let response):
      out.append("\"ResponsePut\":")
      json(response, &out)
    case .deleteRange(let response):
      out.append("\"ResponseDeleteRange\":")
      json(response, &out)
    case .txn(let response):
      out.append("\"ResponseTxn\":")
      json(response, &out)
    case .unknown: break
    }
    out.append("}}")
  }

  private func json(_ response: RangeResponse, _ out: inout OutBuffer) {
    var object = JSONObject()
    object.member("header", &out) { json(response.header, &$0) }
    json("kvs", response.kvs, &object, &out)
    object.boolean("more", response.more, &out)
    object.number("count", response.count, &out)
    object.close(&out)
  }

  private func json(_ response: PutResponse, _ out: inout OutBuffer) {
    var object = JSONObject()
    object.member("header", &out) { json(response.header, &$0) }
    if let pair = response.prevKV { object.member("prev_kv", &out) { json(pair, &$0) } }
    object.close(&out)
  }

  private func json(_ response: DeleteRangeResponse, _ out: inout OutBuffer) {
    var object = JSONObject()
    object.member("header", &out) { json(response.header, &$0) }
    object.number("deleted", response.deleted, &out)
    json("prev_kvs", response.prevKVs, &object, &out)
    object.close(&out)
  }

  /// etcdctl's error. Commands throw it before they send a request.
  static let noTable = Failure.feature("table not supported as output format")

  // MARK: Helpers

  func simple(_ pair: KeyValue) {
    StandardOutput.write { out in
      if !valueOnly { line(pair.key, &out) }
      line(pair.value, &out)
    }
  }

  private func line(_ bytes: [UInt8], _ out: inout OutBuffer) {
    if hex { out.appendHex(bytes) } else { bytes.withUnsafeBytes { out.append($0) } }
    out.append("\n")
  }

  private func json(_ header: ResponseHeader, _ out: inout OutBuffer) { JSONMessages.header(header, &out) }

  func json(_ pair: KeyValue, _ out: inout OutBuffer) {
    var object = JSONObject()
    object.bytes("key", pair.key, &out)
    object.number("create_revision", pair.createRevision, &out)
    object.number("mod_revision", pair.modRevision, &out)
    object.number("version", pair.version, &out)
    object.bytes("value", pair.value, &out)
    object.number("lease", pair.lease, &out)
    object.close(&out)
  }

  private func json(_ name: String, _ pairs: [KeyValue], _ object: inout JSONObject, _ out: inout OutBuffer) {
    guard !pairs.isEmpty else { return }
    object.member(name, &out) { out in
      JSONText.array(pairs, &out) { pair, out in json(pair, &out) }
    }
  }

  private func fields(_ header: ResponseHeader) { FieldLines.header(header) }

  func fields(_ pair: KeyValue, _ prefix: String) {
    StandardOutput.write { out in
      out.append("\"\(prefix)Key\" : ")
      out.appendQuoted(pair.key)
      out.append("\n\"\(prefix)CreateRevision\" : \(pair.createRevision)\n")
      out.append("\"\(prefix)ModRevision\" : \(pair.modRevision)\n\"\(prefix)Version\" : \(pair.version)\n")
      out.append("\"\(prefix)Value\" : ")
      out.appendQuoted(pair.value)
      out.append("\n\"\(prefix)Lease\" : \(pair.lease)\n")
    }
  }

  private func table(_ response: RangeResponse) {
    if countOnly {
      return StandardOutput.write(Table(headings: ["COUNT"], rows: [["\(response.count)"]]).text)
    }
    var table = Table(headings: ["KEY", "VALUE", "CREATE REVISION", "MOD REVISION", "VERSION", "LEASE"])
    for pair in response.kvs {
      table.rows.append([
        cell(pair.key), cell(pair.value), "\(pair.createRevision)", "\(pair.modRevision)", "\(pair.version)",
        String(pair.lease, radix: 16),
      ])
    }
    StandardOutput.write(table.text)
  }

  /// Escapes the bytes that would break the table's layout.
  private func cell(_ bytes: [UInt8]) -> String {
    var text = OutBuffer()
    defer { text.free() }
    if hex { text.appendHex(bytes) } else { text.appendQuotedContents(bytes) }
    return String(decoding: text.bytes, as: UTF8.self)
  }
}

/// The JSON encoding of messages that several commands print.
enum JSONMessages {
  static func header(_ header: ResponseHeader, hex: Bool = false, _ out: inout OutBuffer) {
    var object = JSONObject()
    object.members(of: header, hex: hex, &out)
    object.close(&out)
  }
}

/// Lines of the fields format that several commands print.
enum FieldLines {
  static func header(_ header: ResponseHeader) {
    StandardOutput.write(
      """
      "ClusterID" : \(header.clusterID)
      "MemberID" : \(header.memberID)
      "Revision" : \(header.revision)
      "RaftTerm" : \(header.raftTerm)

      """)
  }
}
