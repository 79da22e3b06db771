// The wire protocols: Needletail's native protocol, Redis's RESP, and gRPC in GRPCWire.swift. The client loop is
// generic over them, so the same code drives all servers.
import Glibc
import NeedletailTransport

/// A server's response in the receive buffer.
struct WireResponse {
  /// The number of bytes that it occupies in the buffer.
  var byteCount: Int
  /// The request's slot; -1 for bytes that complete no request.
  var slot = -1
  /// A Protobuf message, a Redis value, or the text of an error. Valid until the next call of `parse`.
  var body = UnsafeRawBufferPointer(start: nil, count: 0)
  /// The gRPC status code; 0 for success.
  var status: UInt32 = 0

  var failure: BenchError {
    let name = StatusCode(rawValue: status)?.name ?? "status \(status)"
    return BenchError("\(name): \(String(decoding: body, as: UTF8.self))")
  }
}

/// The client's protocol state for one connection.
protocol ServerWire {
  static var alpn: [String] { get }
  /// Appends the preface and the credentials.
  init(depth: Int, _ access: ServerAccess, _ address: Address, out: inout OutBuffer)
  /// False until the server has responded to the preface and accepted the credentials.
  var isReady: Bool { get }
  mutating func write(_ operation: ServerOperation, slot: Int, to out: inout OutBuffer)
  /// Parses the first frame of `bytes`; nil if it is incomplete. Appends any frames that the protocol requires in
  /// reply.
  mutating func parse(_ bytes: UnsafeRawBufferPointer, out: inout OutBuffer) throws -> WireResponse?
  /// Throws if a successful response does not have the result that `operation` expects.
  static func check(_ body: UnsafeRawBufferPointer, _ operation: ServerOperation) throws
}

/// A protocol that carries etcd's messages.
protocol ProtobufWire: ServerWire {
  var isSerializable: Bool { get }
  /// `encode` writes at most `capacity` bytes and returns their number.
  mutating func write(
    _ rpc: RPC, slot: Int, capacity: Int, to out: inout OutBuffer, _ encode: (UnsafeMutableRawPointer) -> Int)
}

extension ProtobufWire {
  @inline(__always)
  mutating func write(_ operation: ServerOperation, slot: Int, to out: inout OutBuffer) {
    let isSerializable = isSerializable
    write(operation.test.rpc, slot: slot, capacity: operation.capacity, to: &out) {
      operation.encode(serializable: isSerializable, to: $0)
    }
  }

  mutating func write(_ rpc: RPC, _ message: [UInt8], slot: Int, to out: inout OutBuffer) {
    write(rpc, slot: slot, capacity: message.count, to: &out) { target in
      UnsafeMutableRawBufferPointer(start: target, count: message.count).copyBytes(from: message)
      return message.count
    }
  }

  @inline(__always)
  static func check(_ body: UnsafeRawBufferPointer, _ operation: ServerOperation) throws {
    try operation.check(message: body)
  }
}

/// A channel on which the protocol's handshake is complete.
final class ServerConnection<Wire: ServerWire> {
  let channel: Channel
  @exclusivity(unchecked) var wire: Wire

  init(_ access: ServerAccess, _ address: Address, depth: Int) throws {
    channel = try Channel(address, tls: access.tls, alpn: Wire.alpn)
    wire = Wire(depth: depth, access, address, out: &channel.output)
    while !wire.isReady {
      try channel.expectMore()
      if try nextResponse() != nil { throw BenchError("a response without a request") }
    }
  }

  /// The next complete response that has been received.
  @inline(__always)
  func nextResponse() throws -> WireResponse? {
    while let response = try wire.parse(channel.unparsed, out: &channel.output) {
      channel.consume(response.byteCount)
      if response.slot >= 0 { return response }
    }
    return nil
  }
}

/// The native protocol: frames with etcd's messages. The stream number is the slot plus one.
struct NativeWire: ProtobufWire {
  static let alpn = [ApplicationProtocol.native.rawValue]
  static let preface: [UInt8] = [0x4E, 0x45, 0x45, 0x44, 0x4C, 0x45, 0, 1]

  let isSerializable: Bool
  /// The frames still needed for the handshake: Hello, and the response to the token.
  private var awaitedFrames = 1
  var isReady: Bool { awaitedFrames == 0 }

  init(depth: Int, _ access: ServerAccess, _ address: Address, out: inout OutBuffer) {
    isSerializable = access.isSerializable
    Self.preface.withUnsafeBytes { out.append($0) }
    guard let token = access.token else { return }
    let start = out.openFrame()
    protobuf(1, token).withUnsafeBytes { out.append($0) }
    _ = out.closeFrame(at: start, rawMethod: Method.credential.rawValue, flags: 0, stream: 1, status: 0)
    awaitedFrames += 1
  }

  @inline(__always)
  func write(_ rpc: RPC, slot: Int, capacity: Int, to out: inout OutBuffer, _ encode: (UnsafeMutableRawPointer) -> Int)
  {
    let target = out.reserve(FrameHeader.byteCount + capacity)
    let length = encode(target + FrameHeader.byteCount)
    FrameHeader(length: UInt32(length), rawMethod: rpc.methodNumber, flags: 0, stream: UInt32(slot + 1), status: 0)
      .store(to: target)
    out.advance(FrameHeader.byteCount + length)
  }

  mutating func parse(_ bytes: UnsafeRawBufferPointer, out: inout OutBuffer) throws -> WireResponse? {
    guard bytes.count >= FrameHeader.byteCount, let start = bytes.baseAddress else { return nil }
    let header = FrameHeader(loading: start)
    guard header.isResponse else { throw BenchError("the response is not in Needletail's native protocol") }
    let size = FrameHeader.byteCount + Int(header.length)
    guard bytes.count >= size else { return nil }
    let body = UnsafeRawBufferPointer(start: start + FrameHeader.byteCount, count: Int(header.length))
    let response = WireResponse(byteCount: size, slot: Int(header.stream) - 1, body: body, status: header.status)
    if isReady, header.stream != 0 { return response }
    guard header.status == 0 else { throw ConnectionError("\(response.failure)") }
    awaitedFrames = max(0, awaitedFrames - 1)
    return WireResponse(byteCount: size)
  }
}

/// RESP 2, with responses in the order of the requests.
struct RedisWire: ServerWire {
  static let alpn: [String] = []

  private(set) var isReady = false
  /// A ring of the slots in flight.
  private var order: [Int]
  private var (sent, received) = (0, 0)

  /// Appends AUTH, or PING if there is no user. The PING fails while the server is loading its data, or if the server
  /// requires a password.
  init(depth: Int, _ access: ServerAccess, _ address: Address, out: inout OutBuffer) {
    order = Array(repeating: 0, count: depth)
    out.append(Self.command(access.user.map { ["AUTH", $0.name, $0.password ?? ""] } ?? ["PING"]))
  }

  static func command(_ words: [String]) -> String {
    "*\(words.count)\r\n" + words.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined()
  }

  mutating func write(_ operation: ServerOperation, slot: Int, to out: inout OutBuffer) {
    order[sent] = slot
    sent = sent + 1 == order.count ? 0 : sent + 1
    var request = RequestWriter(out.reserve(operation.capacity))
    switch operation.test {
    case .get: request.append("*2\r\n$3\r\nGET\r\n")
    case .put: request.append("*3\r\n$3\r\nSET\r\n")
    case .remove: request.append("*2\r\n$3\r\nDEL\r\n")
    case .multiget: request.append("*17\r\n$4\r\nMGET\r\n")
    case .range, .count: preconditionFailure("a matrix with ranges on Redis is rejected before it runs")
    }
    for index in 0..<(operation.test == .multiget ? ServerOperation.multigetKeys : 1) {
      let id = operation.member(index)
      Self.bulk(Record.keyLength(of: id), &request) { $0.appendKey(id) }
    }
    if operation.test == .put {
      Self.bulk(Record.valueLength(of: operation.id), &request) { $0.appendValue(operation.id) }
    }
    out.advance(request.count)
  }

  @inline(__always)
  private static func bulk(_ length: Int, _ request: inout RequestWriter, _ body: (inout RequestWriter) -> Void) {
    request.append("$")
    request.append(decimal: length)
    request.append("\r\n")
    body(&request)
    request.append("\r\n")
  }

  mutating func parse(_ bytes: UnsafeRawBufferPointer, out: inout OutBuffer) throws -> WireResponse? {
    guard var response = try Self.reply(bytes) else { return nil }
    guard isReady else {
      guard response.status == 0 else { throw ConnectionError(String(decoding: response.body, as: UTF8.self)) }
      isReady = true
      return response
    }
    response.slot = order[received]
    received = received + 1 == order.count ? 0 : received + 1
    return response
  }

  /// The body of an array is its elements, still encoded.
  static func reply(_ bytes: UnsafeRawBufferPointer) throws -> WireResponse? {
    guard let start = bytes.baseAddress, let lineEnd = memchr(start, 10, bytes.count) else { return nil }
    let line = UnsafeRawBufferPointer(start: start, count: UnsafeRawPointer(lineEnd) - start + 1)
    var length = 0
    for byte in line.prefix(12) where (48...57).contains(byte) { length = length * 10 + Int(byte) - 48 }
    switch line[0] {
    case UInt8(ascii: "+"), UInt8(ascii: ":"): return WireResponse(byteCount: line.count)
    // "$-1" is the null reply.
    case UInt8(ascii: "$") where line[1] == UInt8(ascii: "-"): return WireResponse(byteCount: line.count)
    case UInt8(ascii: "$"):
      guard bytes.count >= line.count + length + 2 else { return nil }
      let value = UnsafeRawBufferPointer(start: start + line.count, count: length)
      return WireResponse(byteCount: line.count + length + 2, body: value)
    case UInt8(ascii: "*"):
      var end = line.count
      for _ in 0..<length {
        guard let element = try reply(UnsafeRawBufferPointer(rebasing: bytes[end...])) else { return nil }
        end += element.byteCount
      }
      return WireResponse(byteCount: end, body: UnsafeRawBufferPointer(rebasing: bytes[line.count..<end]))
    case UInt8(ascii: "-"):
      let text = UnsafeRawBufferPointer(rebasing: line.dropFirst().dropLast(2))
      return WireResponse(byteCount: line.count, body: text, status: StatusCode.unknown.rawValue)
    default: throw BenchError("the response is not in Redis's protocol")
    }
  }

  /// The bodies of an array's elements.
  static func elements(_ array: UnsafeRawBufferPointer) throws -> [UnsafeRawBufferPointer] {
    var found: [UnsafeRawBufferPointer] = []
    try forEachElement(of: array) { found.append($0) }
    return found
  }

  private static func forEachElement(of array: UnsafeRawBufferPointer, _ body: (UnsafeRawBufferPointer) throws -> Void)
    throws
  {
    var rest = array
    while let element = try reply(rest) {
      try body(element.body)
      rest = UnsafeRawBufferPointer(rebasing: rest[element.byteCount...])
    }
  }

  static func check(_ body: UnsafeRawBufferPointer, _ operation: ServerOperation) throws {
    if operation.test == .get { return try Record.check(body, id: operation.id) }
    guard operation.test == .multiget else { return }
    try operation.checkMembers { try forEachElement(of: body, $0) }
  }
}
