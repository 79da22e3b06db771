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
    case .simple where countOnly: StandardOutput.write("\(response.count)\n")
    case .json: StandardOutput.writeLine { out in json(response, &out) }
    case .table: table(response)
    case .simple, .fields:
      chunk(response.kvs, header: response.header)
      endOfChunks(response)
    }
  }

  /// Prints a part of a range. The first part comes with the header, and in JSON it must have a pair.
  func chunk(_ pairs: [KeyValue], header: ResponseHeader?) {
    switch format {
    case .simple, .table: pairs.forEach(simple)
    case .fields:
      if let header { fields(header) }
      for pair in pairs { fields(pair, "") }
    case .json:
      StandardOutput.write { out in
        if let header {
          out.append(#"{"header":"#)
          json(header, &out)
        }
        for at in pairs.indices {
          out.append(at == 0 && header != nil ? #","kvs":["# as StaticString : ",")
          json(pairs[at], &out)
          StandardOutput.flushIfFull(&out)
        }
      }
    }
  }

  func endOfChunks(_ response: RangeResponse) {
    switch format {
    case .simple, .table: break
    case .fields: StandardOutput.write("\"More\" : \(response.more)\n\"Count\" : \(response.count)\n")
    case .json: StandardOutput.write("]\(response.more ? #","more":true"# : ""),\"count\":\(response.count)}\n")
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
    bytes.withBytes { if hex { out.append($0, as: .goHex) } else { out.append($0) } }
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

  private func json(_ name: StaticString, _ pairs: [KeyValue], _ object: inout JSONObject, _ out: inout OutBuffer) {
    guard !pairs.isEmpty else { return }
    object.member(name, &out) { out in
      JSONText.array(pairs, &out) { pair, out in
        json(pair, &out)
        StandardOutput.flushIfFull(&out)
      }
    }
  }

  private func fields(_ header: ResponseHeader) { FieldLines.header(header) }

  func fields(_ pair: KeyValue, _ prefix: StaticString) {
    StandardOutput.write { out in
      @inline(__always) func line(_ name: StaticString, _ value: (inout OutBuffer) -> Void) {
        out.append("\"")
        out.append(prefix)
        out.append(name)
        out.append("\" : ")
        value(&out)
        out.append("\n")
      }
      line("Key") { $0.appendQuoted(pair.key) }
      line("CreateRevision") { $0.append(decimal: pair.createRevision) }
      line("ModRevision") { $0.append(decimal: pair.modRevision) }
      line("Version") { $0.append(decimal: pair.version) }
      line("Value") { $0.appendQuoted(pair.value) }
      line("Lease") { $0.append(decimal: pair.lease) }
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
    hex ? Escapes.goHex.text(of: bytes) : String(building: { out in bytes.withBytes { out.appendGoEscaped($0) } })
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
