// The gateway's translation: JSON to wire form and back, and that no input breaks it.
import Foundation
import NeedletailTransport
import TestSupport
import Testing

/// The outcome and the wire form, or the error message.
private struct Converted {
  var wire: [UInt8] = []
  var outcome: JSONToProto.Outcome?
  var error: String?
}

private func converted(_ json: [UInt8], _ message: String) -> Converted {
  guard let shape = MessageTable.services.message(message) else { return Converted(error: "no message \(message)") }
  var out = OutBuffer()
  defer { out.free() }
  return json.withUnsafeBytes { bytes in
    do throws(JSONError) {
      let outcome = try JSONToProto.convert(bytes, shape, into: &out)
      return Converted(wire: Array(out.bytes), outcome: outcome)
    } catch {
      return Converted(wire: Array(out.bytes), error: error.description)
    }
  }
}

private func wire(_ json: String, _ message: String) -> [UInt8]? {
  let result = converted(Array(json.utf8), message)
  return result.error == nil && result.outcome == .message(end: json.utf8.count) ? result.wire : nil
}

private func rejection(_ json: String, _ message: String = "RangeRequest") -> String? {
  let result = converted(Array(json.utf8), message)
  if let error = result.error { return error }
  return result.outcome == .incomplete ? "unexpected EOF" : nil
}

private func json(_ wire: [UInt8], _ message: String) -> String? {
  guard let shape = MessageTable.services.message(message) else { return nil }
  var out = OutBuffer()
  defer { out.free() }
  do { try wire.withUnsafeBytes { try ProtoToJSON.convert($0, shape, into: &out) } } catch { return nil }
  return String(decoding: out.bytes, as: UTF8.self)
}

@Suite struct JSONTests {
  @Test func equivalentJSONFormsOfARequestConvertToTheSameProtobuf() {
    let plain: [UInt8] = [0x0a, 3, 0x66, 0x6f, 0x6f, 0x12, 1, 0, 0x18, 5, 0x28, 2]
    for text in [
      #"{"key":"Zm9v","range_end":"AA==","limit":"5","sort_order":"DESCEND"}"#,
      #"{"sortOrder":2,"limit":5,"rangeEnd":"AA==","key":"Zm9v"}"#,
      #" { "key" : "Zm\n9v" , "range_end":"AA==","limit":" 5 ","unknown":{"a":[1,{"b":"}"}]},"sort_order":"DESCEND"}"#,
      #"{"k\u0065y":"\u005am9v","range_end":"AA==","limit":5,"sort_order":"DESCEND","revision":null,"serializable":false}"#,
      #"{"key":"YQ==","key":"Zm9v","range_end":"YQ==","rangeEnd":"AA==","limit":5,"sort_order":"DESCEND"}"#,
    ] {
      #expect(wire(text, "RangeRequest") == plain, "\(text)")
    }
    #expect(wire("null", "RangeRequest") == [] && wire("{}", "RangeRequest") == [])
    #expect(wire(#"{"revision":-1}"#, "RangeRequest") == [0x20] + [UInt8](repeating: 0xff, count: 9) + [1])
    #expect(converted(Array(" \n".utf8), "RangeRequest").outcome == .nothing)
    #expect(converted(Array(#"{} {"key":5}"#.utf8), "RangeRequest").outcome == .message(end: 2))
    // Zero values of oneof fields and of repeated elements are encoded.
    #expect(wire(#"{"version":"0"}"#, "Compare") == [0x20, 0])
    #expect(wire(#"{"filters":["NOPUT","NODELETE",0]}"#, "WatchCreateRequest") == [0x28, 0, 0x28, 1, 0x28, 0])
    #expect(
      wire(#"{"success":[{"request_put":{"key":"YQ=="}},{}]}"#, "TxnRequest")
        == [0x12, 5, 0x12, 3, 0x0a, 1, 0x61, 0x12, 0])
  }

  /// The exact messages of Debian's etcd 3.4.23.
  @Test func invalidJSONRequestsAreRejectedWithEtcdsExactErrorMessages() {
    for (text, words) in [
      (#"{"key":"Zm9v""#, "unexpected EOF"), (#"{"key":"Zm9"#, "unexpected EOF"),
      (#"{"key":"Zm9"}"#, "illegal base64 data at input byte 0"),
      (#"{"key":"Zm9v=="}"#, "illegal base64 data at input byte 4"),
      (#"{"key":"Zm_-"}"#, "illegal base64 data at input byte 2"),
      (#"{"key":5}"#, "json: cannot unmarshal number into Go value of type []uint8"),
      (#"{"limit":1.5}"#, "json: cannot unmarshal number 1.5 into Go value of type int64"),
      (#"{"limit":1e2}"#, "json: cannot unmarshal number 1e2 into Go value of type int64"),
      (
        #"{"limit":99999999999999999999}"#,
        "json: cannot unmarshal number 99999999999999999999 into Go value of type int64"
      ),
      (#"{"limit":"x"}"#, "invalid character 'x' looking for beginning of value"),
      (#"{"limit":true}"#, "json: cannot unmarshal bool into Go value of type int64"),
      (#"{"sort_order":"FOO"}"#, #"unknown value "FOO" for enum etcdserverpb.RangeRequest_SortOrder"#),
      (#"{"keys_only":"true"}"#, "json: cannot unmarshal string into Go value of type bool"),
      (#"{"keys_only":1}"#, "json: cannot unmarshal number into Go value of type bool"),
      ("[]", "json: cannot unmarshal array into Go value of type map[string]json.RawMessage"),
      ("5", "json: cannot unmarshal number into Go value of type map[string]json.RawMessage"),
      ("{,}", "invalid character ',' looking for beginning of object key string"),
      (#"{"a" 1}"#, "invalid character '1' after object key"),
      (#"{"a":1 2}"#, "invalid character '2' after object key:value pair"),
      (#"{"a":[1 2]}"#, "invalid character '2' after array element"),
      (#"{"a":"\x"}"#, "invalid character 'x' in string escape code"),
      (#"{"a":"\u12g4"}"#, #"invalid character 'g' in \u hexadecimal character escape"#),
      ("{\"a\":\"\n\"}", #"invalid character '\n' in string literal"#),
      (#"{"a":-}"#, "invalid character '}' in numeric literal"),
      (#"{"a":tru}"#, "invalid character '}' in literal true (expecting 'e')"),
    ] {
      #expect(rejection(text) == words, "\(text)")
    }
    #expect(
      rejection(#"{"success":{}}"#, "TxnRequest")
        == "json: cannot unmarshal object into Go value of type []json.RawMessage")
    #expect(rejection(#"{"success":[null]}"#, "TxnRequest") != nil)
  }

  @Test func jsonConversionRejectsExcessiveNestingAndHandlesDeeplyNestedTxnsQuickly() throws {
    let deep = String(repeating: "[", count: 100_000)
    #expect(rejection(deep) == "exceeded max depth")
    // Transactions in each other with two MiB inside the innermost: time must not grow with depth times size.
    let value = String(repeating: "A", count: 2 << 20)
    var text = #"{"success":[{"request_put":{"key":"YQ==","value":"\#(value)"}}]}"#
    for _ in 0..<300 { text = #"{"success":[{"request_txn":"# + text + "}]}" }
    let begun = Date()
    let out = try #require(wire(text, "TxnRequest"))
    #expect(out.count > 3 << 19 && Date().timeIntervalSince(begun) < 10)
  }

  @Test func protobufResponsesConvertToJSONWithBase64BytesQuotedInt64sAndEnumNames() {
    #expect(json([], "RangeResponse") == "{}")
    let header: [UInt8] = [0x0a, 4, 0x08, 7, 0x18, 9]
    let pair: [UInt8] = [0x12, 8, 0x0a, 1, 0x61, 0x10, 2, 0x2a, 1, 0xff]
    #expect(
      json(header + pair + pair + [0x18, 1, 0x20, 2], "RangeResponse")
        == #"{"header":{"cluster_id":"7","revision":"9"},"kvs":[{"key":"YQ==","create_revision":"2","value":"/w=="},"#
        + #"{"key":"YQ==","create_revision":"2","value":"/w=="}],"more":true,"count":"2"}"#)
    #expect(json([0x08, 1, 0x12, 0], "Event") == #"{"type":"DELETE","kv":{}}"#)
    #expect(json([0x08, 9], "Event") == #"{"type":9}"#)
    #expect(json([0x12, 3] + Array(#"<"&"#.utf8), "StatusResponse") == #"{"version":"\u003c\"\u0026"}"#)
    #expect(json([0x10] + [UInt8](repeating: 0xff, count: 9) + [1], "KeyValue") == #"{"create_revision":"-1"}"#)
    #expect(json([0x10, 0x96, 0x01], "HashResponse") == #"{"hash":150}"#)
    #expect(json([0x0a, 5, 1], "RangeResponse") == nil)
  }

  /// A replica forwards the messages of its upstream, which may order the fields in any way.
  @Test(arguments: seeds(3)) func theOrderOfFieldsAndEarlierValuesDoNotChangeTheJSON(seed: UInt64) throws {
    var random = SeededGenerator(seed)
    func field(_ number: Int, _ content: [UInt8], isNumber: Bool = false) -> [UInt8] {
      [UInt8](building: { out in
        out.appendVarint(UInt64(number << 3 | (isNumber ? 0 : 2)))
        if !isNumber { out.appendVarint(UInt64(content.count)) }
        content.withBytes { out.append($0) }
      })
    }
    func message(_ shape: MessageDescriptor, depth: Int) -> (ordered: [UInt8], shuffled: [UInt8]) {
      var (ordered, queues) = ([UInt8](), [[field(99, [1, 2])]])
      for member in shape.fields {
        let values = (0..<random.below(depth < 4 ? 3 : 1)).map { _ -> (ordered: [UInt8], shuffled: [UInt8]) in
          if case .message(let inner) = member.kind { return message(inner.pointee, depth: depth + 1) }
          let bytes = [UInt8(random.below(3))]
          return (bytes, bytes)
        }
        let isNumber = if case .message = member.kind { false } else { ![.bytes, .string].contains(member.kind) }
        ordered += values.suffix(member.isRepeated ? .max : 1).flatMap {
          field(member.number, $0.ordered, isNumber: isNumber)
        }
        if !values.isEmpty { queues.append(values.map { field(member.number, $0.shuffled, isNumber: isNumber) }) }
      }
      let turns = queues.indices.flatMap { repeatElement($0, count: queues[$0].count) }.shuffled(using: &random)
      return (ordered, turns.flatMap { queues[$0].removeFirst() })
    }
    for name in ["TxnResponse", "WatchResponse", "StatusResponse", "MemberAddResponse", "Compare"] {
      for _ in 0..<50 {
        let (ordered, shuffled) = message(try #require(MessageTable.services.message(name)), depth: 0)
        let expected = try #require(json(ordered, name))
        #expect(json(shuffled, name) == expected)
      }
    }
    // Each level has its fields in reverse, so starting a message again would never end.
    let deep = (0..<60).reduce([UInt8]()) { inner, _ in field(3, field(4, inner)) + field(2, [1], isNumber: true) }
    #expect(
      json(deep, "TxnResponse")?.hasPrefix(#"{"succeeded":true,"responses":[{"response_txn":{"succeeded""#) == true)
  }

  @Test func aStringEndsAtItsQuoteWhereverThatFallsInAWord() {
    for count in 0..<20 {
      let name = String(repeating: "é#]", count: count / 4) + String(repeating: "!", count: count % 4)
      let bytes = Array((name + "\"\u{1F600}\u{FFFD}").utf8)
      #expect(
        wire(#"{"name":"\#(name)\"\ud83d\ude00\ud800","password":null}"#, "AuthUserAddRequest") == [
          0x0a, UInt8(bytes.count),
        ] + bytes)
      #expect(rejection("{\"a\":\"\(name)\u{1F}        \"}") == #"invalid character '\x1f' in string literal"#)
    }
  }

  /// Random and corrupt texts give an error or a message, and never trap. An accepted message ends within the text.
  @Test(arguments: seeds(3)) func malformedJSONNeverCrashesTheJSONToProtobufConverter(seed: UInt64) {
    var generator = SeededGenerator(seed)
    let samples = [
      #"{"compare":[{"key":"YQ==","target":"VALUE","value":"Yg=="}],"success":[{"request_range":{"key":"YQ=="}}]}"#,
      #"{"create_request":{"key":"Zm9v","filters":["NOPUT",1],"start_revision":"-12"}} {"progress_request":{}}"#,
    ].map { Array($0.utf8) }
    let alphabet = Array(#"{}[]",:\u0e+-.tfn019 "#.utf8) + [0, 10, 0x7f, 0xc3, 0xff]
    for _ in 0..<20_000 {
      var text = samples.randomElement(using: &generator) ?? []
      for _ in 0..<Int.random(in: 1...4, using: &generator) {
        let at = Int.random(in: 0..<text.count, using: &generator)
        switch Int.random(in: 0..<4, using: &generator) {
        case 0: text[at] = alphabet.randomElement(using: &generator) ?? 0
        case 1: text.remove(at: at)
        case 2: text.insert(alphabet.randomElement(using: &generator) ?? 0, at: at)
        default: text.removeSubrange(at...)
        }
        if text.isEmpty { text = [0x20] }
      }
      for message in ["TxnRequest", "WatchRequest"] {
        let result = converted(text, message)
        if case .message(let end) = result.outcome { #expect(end <= text.count) }
      }
    }
  }

  /// The table matches proto/*.proto.
  @Test func theJSONConvertersMessageFieldsMatchTheProtoFiles() throws {
    let folder = checkout.appendingPathComponent("proto")
    var fields = 0
    for file in ["rpc.proto", "kv.proto", "v3lock.proto", "v3election.proto"] {
      let text = try String(contentsOf: folder.appendingPathComponent(file), encoding: .utf8)
      for (message, wanted) in ProtoText.messages(text) {
        guard let shape = MessageTable.services.message(message) else {
          #expect(message.hasPrefix("LeaseCheckpoint") || message == "RangeStreamResponse", "\(message) is missing")
          continue
        }
        let found = shape.fields.map { field in
          (field.isRepeated ? "repeated " : field.isOneof ? "oneof " : "") + "\(field.name) \(field.number)"
        }
        #expect(Set(found) == Set(wanted), "\(message)")
        fields += found.count
      }
    }
    #expect(fields > 100)
  }
}

/// As much of a .proto file as the table has: names and numbers of each message's fields.
private enum ProtoText {
  static func messages(_ text: String) -> [(String, [String])] {
    var found: [(String, [String])] = []
    var open: [(kind: String, name: String)] = []
    for raw in text.split(separator: "\n") {
      let line = raw.split(separator: "//", maxSplits: 1, omittingEmptySubsequences: false)[0]
      let words = line.split { " ;{}=".contains($0) }.map(String.init)
      if line.contains("{") {
        let kind = words.first ?? ""
        open.append((kind, words.count > 1 ? words[1] : ""))
        if kind == "message" { found.append((words[1], [])) }
      } else if words.count >= 3, let number = words.last, Int(number) != nil, open.last?.kind != "enum" {
        let isRepeated = words[0] == "repeated"
        let prefix = isRepeated ? "repeated " : open.last?.kind == "oneof" ? "oneof " : ""
        let name = open.last { $0.kind == "message" }?.name ?? ""
        if let place = found.lastIndex(where: { $0.0 == name }) {
          found[place].1.append("\(prefix)\(words[isRepeated ? 2 : 1]) \(number)")
        }
      }
      for _ in 0..<line.filter({ $0 == "}" }).count where !open.isEmpty { open.removeLast() }
    }
    return found
  }
}
