// Extracts a request's header fields and validates them by RFC 9113, 8.1 to 8.3. A request that violates those rules is
// reset. All other checks happen when the request is served, where a gRPC client can get a more informative error.
import CNghttp2
import Glibc
import NeedletailSystem

extension HTTP2Session {
  /// Processes one field of the current block. `stream` is nil for trailers, which are validated but not stored.
  func take(_ field: nghttp2_nv, _ stream: HTTP2StreamPointer?) {
    let name = UnsafeRawBufferPointer(start: field.name, count: field.namelen)
    let value = UnsafeRawBufferPointer(start: field.value, count: field.valuelen)
    state.pointee.block.bytes += name.count + value.count + 32
    if state.pointee.block.bytes > state.pointee.pool.pointee.limits.headerListBytes {
      state.pointee.block.head.flags.insert(.headersTooLarge)
      return
    }
    let isFine: Bool
    if name.first == UInt8(ascii: ":") {
      isFine = takePseudo(name, value, stream)
    } else {
      state.pointee.block.seen.insert(.others)
      isFine = takeOther(name, value, stream)
    }
    if !isFine || !HTTP2FieldText.isValue(value) { state.pointee.block.isMalformed = true }
    if state.pointee.servesHTTP, state.pointee.block.head.route.number == 0, let stream {
      keepField(name, value, stream)
    }
  }

  /// False if the pseudo-header is unknown, misplaced or repeated.
  private func takePseudo(
    _ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, _ stream: HTTP2StreamPointer?
  ) -> Bool {
    let seen: HTTP2SeenFields
    if name.equals(":path") {
      seen = .path
    } else if name.equals(":method") {
      seen = .method
    } else if name.equals(":scheme") {
      seen = .scheme
    } else if name.equals(":authority") {
      // The value is not validated: etcd's own client sends the whole endpoint URL.
      seen = .authority
    } else {
      return false
    }
    guard let stream, state.pointee.block.seen.isDisjoint(with: [seen, .others]) else { return false }
    state.pointee.block.seen.insert(seen)
    switch seen {
    case .path: return takePath(value, stream)
    case .method: if value.equals("POST") { state.pointee.block.head.flags.insert(.isPost) }
    default: break
    }
    return true
  }

  private func takePath(_ value: UnsafeRawBufferPointer, _ stream: HTTP2StreamPointer) -> Bool {
    guard let start = value.baseAddress, value.count > 0 else { return false }
    let route = state.pointee.pool.pointee.routes.find(start, value.count)
    state.pointee.block.head.route = route
    // Store only as much of an unknown path as the error message quotes.
    if route.number == 0 { stream.pointee.path.append(start, min(value.count, 1 << 10)) }
    return true
  }

  private func takeOther(
    _ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, _ stream: HTTP2StreamPointer?
  ) -> Bool {
    switch name.count {
    case 2 where name.equals("te"): return value.equals("trailers")
    case 9 where name.equals("hasleader"):
      if value.equals("true") { state.pointee.block.head.flags.insert(.requiresLeader) }
    case 12 where name.equals("content-type"):
      if HTTP2FieldText.isGRPC(value) { state.pointee.block.head.flags.insert(.isGRPC) }
    case 12 where name.equals("grpc-timeout"):
      if let timeout = GRPCTimeout.nanoseconds(value) {
        state.pointee.block.head.timeout_ns = timeout
      } else {
        state.pointee.block.head.flags.insert(.badTimeout)
      }
    case 13 where name.equals("grpc-encoding"):
      state.pointee.block.head.encoding = value.equals("gzip") ? .gzip : value.equals("identity") ? .identity : .unknown
    case 14 where name.equals("content-length"): return takeLength(value)
    case 5 where name.equals("token"): takeToken(value, stream, isOwn: true)
    case 13 where name.equals("authorization"): takeToken(value, stream, isOwn: false)
    case 18 where name.equals("grpcgateway-accept"): state.pointee.block.head.isForwarded = true
    case 18 where name.equals("client-api-version"):
      guard state.pointee.block.head.flags.clientVersion == .unknown else { break }
      state.pointee.block.head.flags.formUnion(HTTP2StreamFlags(ClientAPIVersion.parse(value)))
    // HTTP/2 forbids these connection-specific fields of HTTP/1.1.
    case 7 where name.equals("upgrade"), 10 where name.equals("connection"), 10 where name.equals("keep-alive"),
      16 where name.equals("proxy-connection"), 17 where name.equals("transfer-encoding"):
      return false
    default: return HTTP2FieldText.isName(name)
    }
    return true
  }

  /// The first field of each name is used, and etcd's `token` takes precedence over `authorization`.
  private func takeToken(_ value: UnsafeRawBufferPointer, _ stream: HTTP2StreamPointer?, isOwn: Bool) {
    state.pointee.block.head.hasToken = true
    guard let stream, state.pointee.pool.pointee.keepsTokens, !stream.pointee.hasOwnToken,
      isOwn || stream.pointee.token.isEmpty, let start = value.baseAddress
    else { return }
    stream.pointee.hasOwnToken = isOwn
    stream.pointee.token.removeAll()
    stream.pointee.token.append(start, value.count)
  }

  private func takeLength(_ value: UnsafeRawBufferPointer) -> Bool {
    guard value.count > 0, value.count <= 18 else { return false }
    var number = 0
    for digit in value {
      guard digit >= UInt8(ascii: "0"), digit <= UInt8(ascii: "9") else { return false }
      number = number * 10 + Int(digit - UInt8(ascii: "0"))
    }
    let known = state.pointee.block.head.contentBytes
    state.pointee.block.head.contentBytes = number
    return known < 0 || known == number
  }
}

enum HTTP2FieldText {
  /// Whether the name is visible ASCII without upper-case letters or colons.
  static func isName(_ name: UnsafeRawBufferPointer) -> Bool {
    let small = name.allSatisfy { byte in
      byte > 0x20 && byte < 0x7f && byte != UInt8(ascii: ":") && (byte < UInt8(ascii: "A") || byte > UInt8(ascii: "Z"))
    }
    return small && !name.isEmpty
  }

  /// Rejects NUL, CR and LF, which other software could treat as terminators.
  static func isValue(_ value: UnsafeRawBufferPointer) -> Bool {
    var isBad = false
    for byte in value { isBad = isBad || byte == 0 || byte == 10 || byte == 13 }
    return !isBad
  }

  /// Matches "application/grpc", optionally followed by a subtype or parameters.
  static func isGRPC(_ value: UnsafeRawBufferPointer) -> Bool {
    let count = 16
    guard value.count >= count, UnsafeRawBufferPointer(rebasing: value[..<count]).equals("application/grpc") else {
      return false
    }
    return value.count == count || value[count] == UInt8(ascii: "+") || value[count] == UInt8(ascii: ";")
  }
}

extension UnsafeRawBufferPointer {
  @inline(__always)
  func equals(_ text: StaticString) -> Bool {
    guard count == text.utf8CodeUnitCount, let start = baseAddress else { return false }
    return memcmp(start, text.utf8Start, count) == 0
  }
}
