// Requests by HTTP/1: pages, and the gateway's calls with JSON of their messages' names.
@testable import NeedletailMessages
@testable import NeedletailTransport

enum HTTPClient {
  private static let methods = ["GET", "POST", "HEAD", "OPTIONS", "PUT"]
  private static let pages = [
    "/health", "/metrics", "/version", "/livez?verbose", "/readyz/data_corruption?exclude=x", "*",
  ]
  private static let calls = RPC.allCases.flatMap { rpc in
    rpc.row.paths.map { (path: $0, message: rpc.row.request) }
  }
  private static let names = [
    "Content-Length", "Transfer-Encoding", "Content-Encoding", "Connection", "Expect", "Host", "Origin", "Content-Type",
    "Grpc-Timeout",
  ]
  private static let values = [
    "0", "5", "-1", "999999999999999999", "9223372036854775807", "18446744073709551616", "chunked", "identity", "close",
    "100-continue", "[::1]:99999", "gzip", "", "1n", "1m",
  ]

  static func say(_ input: inout Input) -> [UInt8] {
    var out: [UInt8] = []
    while !input.isEmpty { out += input.byte() > 200 ? webSocket(&input) : request(&input) }
    return out
  }

  private static func webSocket(_ input: inout Input) -> [UInt8] {
    let call = input.pick(calls)
    var out = WebSocketClient.handshake("/v3/\(call.path)")
    guard let shape = MessageTable.services.message(call.message) else { return out }
    for _ in 0..<(input.byte() & 3) {
      let text = json(shape, &input)
      out += WebSocketClient.frame(0x81, Array(text.utf8), &input)
    }
    return out + WebSocketClient.anyFrames(&input)
  }

  private static func request(_ input: inout Input) -> [UInt8] {
    let isCall = input.byte() & 3 != 0
    let call = calls[Int(input.byte()) % calls.count]
    let path = isCall ? "/v3/\(call.path)" : pages[Int(input.byte()) % pages.count]
    var body: [UInt8] = []
    if isCall, let shape = MessageTable.services.message(call.message) {
      body = Array(json(shape, &input).utf8)
      if input.byte() > 230 { body = input.take(Int(input.byte())) }
    }
    var head = "\(isCall ? "POST" : methods[Int(input.byte()) % methods.count]) \(path) HTTP/1.\(input.byte() & 15)\r\n"
    if input.byte() < 250 { head += "Host: x\r\n" }
    let isChunked = input.byte() & 3 == 0
    if !body.isEmpty { head += isChunked ? "Transfer-Encoding: chunked\r\n" : "Content-Length: \(body.count)\r\n" }
    for _ in 0..<(input.byte() & 1) {
      head += names[Int(input.byte()) % names.count] + ": " + values[Int(input.byte()) % values.count] + "\r\n"
    }
    if isChunked, !body.isEmpty {
      let size = input.byte() > 230 ? String(input.anyNumber(), radix: 16) : String(body.count, radix: 16)
      body = Array("\(size)\r\n".utf8) + body + Array("\r\n0\r\n\r\n".utf8)
    }
    return Array((head + "\r\n").utf8) + body
  }

  private static let numbers = [
    "0", "-0", "1", "-1", "9223372036854775807", "9223372036854775808", "-9223372036854775808", "18446744073709551615",
    "18446744073709551616", "1e3", "1.5", "1e999999999", "2147483648", "null", "true",
  ]
  private static let texts = [
    "\"\"", "\"YQ==\"", "\"Yg==\"", "\"AA==\"", "\"YQ\"", "\"\\u0041A==\"", "\"\\ud800\"", "{}", "[]",
  ]

  private static func json(_ shape: MessageDescriptor, _ input: inout Input, depth: Int = 0) -> String {
    var members: [String] = []
    for field in shape.fields where input.byte() & 3 != 0 {
      let name = input.byte() & 1 == 0 ? field.name : MessageTable.camelCase(field.name)
      let value = value(field, &input, depth)
      members.append("\"\(name)\":" + (field.isRepeated ? "[\(value)]" : value))
    }
    return "{" + members.joined(separator: ",") + "}"
  }

  private static func value(_ field: MessageField, _ input: inout Input, _ depth: Int) -> String {
    switch field.kind {
    case .message(let shape):
      return depth < 6 ? json(shape.pointee, &input, depth: depth + 1) : "{}"
    case .bytes, .string: return texts[Int(input.byte()) % texts.count]
    case .bool: return input.byte() & 1 == 0 ? "true" : "false"
    case .enumeration(let shape):
      let names = shape.pointee.names
      if input.byte() & 1 == 0 { return "\"\(names[Int(input.byte()) % names.count])\"" }
    case .int64, .uint64, .uint32: break
    }
    let number = numbers[Int(input.byte()) % numbers.count]
    return input.byte() & 1 == 0 ? number : "\"\(number)\""
  }
}
