// A minimal gRPC client over HTTP/2 (RFC 9113), so that the server dominates the measurement. Requests repeat a header
// block that the server has in its table, and receive windows have the maximum size.
import Glibc
import NeedletailTransport

struct GRPCWire: ProtobufWire {
  private struct Frame {
    static let data: UInt8 = 0
    static let headers: UInt8 = 1
    static let reset: UInt8 = 3
    static let settings: UInt8 = 4
    static let ping: UInt8 = 6
    static let goAway: UInt8 = 7
    static let windowUpdate: UInt8 = 8

    static let endStream: UInt8 = 1
    static let acknowledgement: UInt8 = 1
    static let endHeaders: UInt8 = 4
    static let headerCount = 9

    let kind: UInt8
    let flags: UInt8
    let stream: UInt32
    let payload: UnsafeRawBufferPointer

    /// The first frame of `bytes`; nil if it is incomplete.
    @inline(__always) init?(_ bytes: UnsafeRawBufferPointer) {
      guard bytes.count >= Self.headerCount else { return nil }
      let end = Self.headerCount + Int(UInt32(bigEndian: bytes.loadUnaligned(as: UInt32.self)) >> 8)
      guard bytes.count >= end else { return nil }
      (kind, flags, payload) = (bytes[3], bytes[4], UnsafeRawBufferPointer(rebasing: bytes[Self.headerCount..<end]))
      stream = UInt32(bigEndian: bytes.loadUnaligned(fromByteOffset: 5, as: UInt32.self)) & 0x7FFF_FFFF
    }

    var byteCount: Int { Self.headerCount + payload.count }
    var endsStream: Bool { flags & Self.endStream != 0 }
  }

  /// A request that waits for a free stream or for a send window.
  private struct Upload {
    let rpc: RPC
    let slot: Int
    var bytes: ArraySlice<UInt8>
    /// 0 until its headers are sent.
    var stream: UInt32 = 0
    var window = 0
  }

  static let alpn = [ApplicationProtocol.http2.rawValue]
  private static let windowMax = UInt32(Int32.max)
  /// The bytes received before a WINDOW_UPDATE is sent.
  private static let windowStep = 1 << 29
  /// Each message's prefix: the compression flag and the length.
  private static let prefixCount = 5

  let isSerializable: Bool
  private(set) var isReady = false
  /// For a call that streams more than should be kept in memory.
  var discardsMessages = false
  private var nextStream: UInt32 = 1
  private let calls: GRPCCalls
  private var headers: GRPCHeaders
  private let statuses = GRPCStatusReader()
  private var uploads: [Upload] = []
  /// The connection's remaining send window. The three variables after it hold values from the server's SETTINGS.
  private var window = 65_535
  private var (streamWindow, frameMax, streamsMax) = (65_535, 16_384, Int.max)
  private var unacknowledged = 0

  init(depth: Int, _ access: ServerAccess, _ address: Address, out: inout OutBuffer) {
    isSerializable = access.isSerializable
    headers = GRPCHeaders(authority: "\(address)", isSecure: access.tls != nil, token: access.token)
    calls = GRPCCalls(depth: depth)
    out.append("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
    // Settings 4, INITIAL_WINDOW_SIZE, and 2, ENABLE_PUSH.
    Self.append(Frame.settings, stream: 0, [0, 4] + Self.bytes(Self.windowMax) + [0, 2, 0, 0, 0, 0], to: &out)
    Self.append(Frame.windowUpdate, stream: 0, Self.bytes(Self.windowMax - 65_535), to: &out)
  }

  // MARK: Requests

  @inline(__always)
  mutating func write(
    _ rpc: RPC, slot: Int, capacity: Int, to out: inout OutBuffer, _ encode: (UnsafeMutableRawPointer) -> Int
  ) {
    let most = Self.prefixCount + capacity
    guard uploads.isEmpty, calls.count < streamsMax, most <= min(window, streamWindow, frameMax) else {
      let bytes = [UInt8](unsafeUninitializedCapacity: most) { buffer, count in
        if let target = buffer.baseAddress { count = Self.message(to: target, encode) }
      }
      uploads.append(Upload(rpc: rpc, slot: slot, bytes: bytes[...]))
      return sendUploads(&out)
    }
    let stream = open(rpc, slot: slot, &out)
    let target = out.reserve(Frame.headerCount + most)
    let count = Self.message(to: target + Frame.headerCount, encode)
    Self.header(Frame.data, flags: Frame.endStream, stream: stream, count: count, to: target)
    out.advance(Frame.headerCount + count)
    window -= count
  }

  @inline(__always)
  private static func message(to target: UnsafeMutableRawPointer, _ encode: (UnsafeMutableRawPointer) -> Int) -> Int {
    let count = encode(target + prefixCount)
    target.storeBytes(of: 0, as: UInt8.self)
    target.storeBytes(of: UInt32(count).bigEndian, toByteOffset: 1, as: UInt32.self)
    return prefixCount + count
  }

  private mutating func open(_ rpc: RPC, slot: Int, _ out: inout OutBuffer) -> UInt32 {
    let stream = nextStream
    nextStream += 2
    calls.open(stream, slot: slot)
    let start = out.count
    _ = out.reserve(Frame.headerCount)
    out.advance(Frame.headerCount)
    headers.appendBlock(for: rpc, to: &out)
    let count = out.count - start - Frame.headerCount
    Self.header(
      Frame.headers, flags: Frame.endHeaders, stream: stream, count: count, to: out.start.unsafelyUnwrapped + start)
    return stream
  }

  private mutating func sendUploads(_ out: inout OutBuffer) {
    var i = 0
    while i < uploads.count, window > 0, uploads[i].stream != 0 || calls.count < streamsMax {
      var upload = uploads[i]
      if upload.stream == 0 {
        (upload.stream, upload.window) = (open(upload.rpc, slot: upload.slot, &out), streamWindow)
      }
      while case let count = min(upload.bytes.count, window, upload.window, frameMax), count > 0 {
        let flags = count == upload.bytes.count ? Frame.endStream : 0
        Self.append(Frame.data, flags: flags, stream: upload.stream, upload.bytes.prefix(count), to: &out)
        upload.bytes = upload.bytes.dropFirst(count)
        upload.window -= count
        window -= count
      }
      uploads[i] = upload
      if upload.bytes.isEmpty { uploads.remove(at: i) } else { i += 1 }
    }
  }

  // MARK: Responses

  /// Parses one frame, or a message together with its trailers. The last frame of a stream completes the response.
  mutating func parse(_ bytes: UnsafeRawBufferPointer, out: inout OutBuffer) throws -> WireResponse? {
    guard isReady || bytes.count < Frame.headerCount || bytes[3] == Frame.settings else {
      throw BenchError("the response is not gRPC; if the server uses TLS, give its address with https://")
    }
    guard let frame = Frame(bytes) else { return nil }
    var response = WireResponse(byteCount: frame.byteCount)
    switch frame.kind {
    case Frame.data:
      acknowledge(frame.payload.count, on: frame.stream, &out)
      guard let slot = calls.slot(of: frame.stream) else { break }
      if frame.endsStream {
        try end(slot, (2, "the response has no trailers"), frame.payload, &response)
      } else if calls.message(of: slot).isEmpty,
        let next = Frame(UnsafeRawBufferPointer(rebasing: bytes[frame.byteCount...])), next.kind == Frame.headers,
        next.stream == frame.stream, next.endsStream
      {
        // The usual response is complete in the receive buffer, so it needs no copy.
        response.byteCount += next.byteCount
        try end(slot, statuses.failure(in: next.payload), frame.payload, &response)
      } else if !discardsMessages {
        calls.append(frame.payload, to: slot)
      }
    case Frame.headers:
      let failure = try statuses.failure(in: frame.payload)
      guard failure != nil || frame.endsStream, let slot = calls.slot(of: frame.stream) else { break }
      try end(slot, failure, calls.message(of: slot), &response)
    case Frame.reset:
      guard let slot = calls.slot(of: frame.stream) else { break }
      try end(slot, (14, "the server reset the stream"), frame.payload, &response)
    default: try control(frame.kind, flags: frame.flags, stream: frame.stream, frame.payload, &out)
    }
    if !uploads.isEmpty { sendUploads(&out) }
    return response
  }

  private mutating func control(
    _ kind: UInt8, flags: UInt8, stream: UInt32, _ payload: UnsafeRawBufferPointer, _ out: inout OutBuffer
  ) throws {
    func number(at offset: Int) -> Int {
      Int(UInt32(bigEndian: payload.loadUnaligned(fromByteOffset: offset, as: UInt32.self)) & Self.windowMax)
    }
    switch kind {
    case Frame.settings where flags & Frame.acknowledgement == 0:
      for offset in stride(from: 0, through: payload.count - 6, by: 6) where payload[offset] == 0 {
        apply(setting: payload[offset + 1], number(at: offset + 2))
      }
      isReady = true
      Self.append(kind, flags: Frame.acknowledgement, stream: 0, [], to: &out)
    case Frame.ping where flags & Frame.acknowledgement == 0:
      Self.append(kind, flags: Frame.acknowledgement, stream: 0, Array(payload), to: &out)
    case Frame.windowUpdate where payload.count == 4:
      if stream == 0 { return window += number(at: 0) }
      if let i = uploads.firstIndex(where: { $0.stream == stream }) { uploads[i].window += number(at: 0) }
    case Frame.goAway:
      throw ConnectionError("the server sent GOAWAY: \(String(decoding: payload.dropFirst(8), as: UTF8.self))")
    default: break
    }
  }

  private mutating func apply(setting: UInt8, _ value: Int) {
    switch setting {
    case 3: streamsMax = value
    case 4:
      for i in uploads.indices { uploads[i].window += value - streamWindow }
      streamWindow = value
    case 5: frameMax = value
    default: break
    }
  }

  /// Completes the response of a slot with its message.
  @inline(__always)
  private mutating func end(
    _ slot: Int, _ failure: (status: UInt32, message: String)?, _ message: UnsafeRawBufferPointer,
    _ response: inout WireResponse
  ) throws {
    calls.close(slot)
    response.slot = slot
    if !uploads.isEmpty { uploads.removeAll { $0.slot == slot } }
    if let failure {
      calls.replaceMessage(of: slot, with: failure.message)
      return (response.status, response.body) = (failure.status, calls.message(of: slot))
    }
    guard !discardsMessages else { return }
    guard message.count >= Self.prefixCount, message[0] == 0,
      Int(UInt32(bigEndian: message.loadUnaligned(fromByteOffset: 1, as: UInt32.self))) == message.count - 5
    else { throw BenchError("a response is not exactly one uncompressed message") }
    response.body = UnsafeRawBufferPointer(rebasing: message[Self.prefixCount...])
  }

  @inline(__always)
  private mutating func acknowledge(_ count: Int, on stream: UInt32, _ out: inout OutBuffer) {
    unacknowledged += count
    guard unacknowledged >= Self.windowStep else { return }
    // Update the stream's window only for a streaming call. No other call can exhaust that window. A streaming call has
    // its connection to itself, so the same count applies to both windows.
    for stream in discardsMessages ? [0, stream] : [0] {
      Self.append(Frame.windowUpdate, stream: stream, Self.bytes(UInt32(unacknowledged)), to: &out)
    }
    unacknowledged = 0
  }

  // MARK: Frames

  private static func header(
    _ kind: UInt8, flags: UInt8, stream: UInt32, count: Int, to target: UnsafeMutableRawPointer
  ) {
    target.storeBytes(of: (UInt32(count) << 8 | UInt32(kind)).bigEndian, as: UInt32.self)
    target.storeBytes(of: flags, toByteOffset: 4, as: UInt8.self)
    target.storeBytes(of: stream.bigEndian, toByteOffset: 5, as: UInt32.self)
  }

  @inline(__always)
  private static func append(
    _ kind: UInt8, flags: UInt8 = 0, stream: UInt32, _ payload: some Collection<UInt8>, to out: inout OutBuffer
  ) {
    let target = out.reserve(Frame.headerCount + payload.count)
    header(kind, flags: flags, stream: stream, count: payload.count, to: target)
    UnsafeMutableRawBufferPointer(start: target + Frame.headerCount, count: payload.count).copyBytes(from: payload)
    out.advance(Frame.headerCount + payload.count)
  }

  private static func bytes(_ number: UInt32) -> [UInt8] { withUnsafeBytes(of: number.bigEndian) { Array($0) } }
}
