// The header blocks of gRPC calls (RFC 7541), in both directions.
import CNghttp2
import Glibc
import NeedletailTransport

/// Each request field is sent once as a literal, which adds it to the server's dynamic table. Later requests send its
/// index.
struct GRPCHeaders {
  /// The longest token to add to the server's table of 4,096 bytes. A longer token would evict the other fields, so it
  /// is sent in full each time.
  private static let indexedTokenMax = 2_048

  private let start: [UInt8]
  /// Literals that are added to the table.
  private let common: [[UInt8]]
  private let end: [UInt8]
  /// The table's entries in insertion order. The newest has index 62.
  private var dynamicTable: [[UInt8]] = []
  /// Cached blocks that add nothing to the table, without `end`. They have one byte for each of at most seven fields,
  /// and are valid until the table grows.
  private var known: [(rpc: RPC, bytes: UInt64, count: Int)] = []

  init(authority: String, isSecure: Bool, token: String?) {
    // :method POST, and :scheme.
    start = [0x83, isSecure ? 0x87 : 0x86]
    // :authority and content-type have names in the static table.
    let fields = [
      [0x41] + Self.string(authority), [0x5F] + Self.string("application/grpc"),
      [0x40] + Self.string("te") + Self.string("trailers"),
    ]
    let token = token.map { Self.string("token") + Self.string($0) } ?? []
    let isIndexed = (1...Self.indexedTokenMax).contains(token.count)
    common = fields + (isIndexed ? [[0x40] + token] : [])
    end = isIndexed || token.isEmpty ? [] : [0] + token
  }

  @inline(__always)
  mutating func appendBlock(for rpc: RPC, to out: inout OutBuffer) {
    if let cached = known.first(where: { $0.rpc == rpc }) {
      out.reserve(8).storeBytes(of: cached.bytes, as: UInt64.self)
      out.advance(cached.count)
    } else {
      make(rpc).withUnsafeBytes { out.append($0) }
    }
    if !end.isEmpty { end.withUnsafeBytes { out.append($0) } }
  }

  private mutating func make(_ rpc: RPC) -> [UInt8] {
    let path = "/\(rpc.row.service)/\(rpc.row.name)"
    let before = dynamicTable.count
    var block = start
    for literal in [[0x44] + Self.string(path)] + common {
      if let place = dynamicTable.firstIndex(of: literal) {
        block.append(0x80 | UInt8(61 + dynamicTable.count - place))
      } else {
        dynamicTable.append(literal)
        block += literal
      }
    }
    var bytes: UInt64 = 0
    withUnsafeMutableBytes(of: &bytes) { $0.copyBytes(from: block.prefix(8)) }
    if dynamicTable.count > before { known = [] } else { known.append((rpc, bytes, block.count)) }
    return block
  }

  /// Without Huffman coding. The length has a prefix of 7 bits.
  private static func string(_ text: String) -> [UInt8] {
    var (bytes, rest) = ([UInt8(min(text.utf8.count, 127))], text.utf8.count - 127)
    while rest >= 0 {
      bytes.append(UInt8(rest & 127) | (rest >= 128 ? 128 : 0))
      rest = rest >= 128 ? rest >> 7 : -1
    }
    return bytes + text.utf8
  }
}

/// Reads the status from a response's headers and trailers.
final class GRPCStatusReader {
  private var inflater: OpaquePointer?
  /// Blocks that had no error and left the table unchanged. Servers repeat them, so most calls need no decoding.
  @exclusivity(unchecked) private var cachedSuccessBlocks: [[UInt8]] = []

  deinit { if let inflater { nghttp2_hd_inflate_del(inflater) } }

  /// Nil unless the block reports an error.
  @inline(__always)
  func failure(in block: UnsafeRawBufferPointer) throws -> (status: UInt32, message: String)? {
    guard let start = block.baseAddress else { return nil }
    for index in cachedSuccessBlocks.indices where cachedSuccessBlocks[index].count == block.count {
      if memcmp(cachedSuccessBlocks[index], start, block.count) == 0 { return nil }
    }
    return try decode(block)
  }

  private func decode(_ block: UnsafeRawBufferPointer) throws -> (status: UInt32, message: String)? {
    guard inflater != nil || nghttp2_hd_inflate_new(&inflater) == 0 else { throw BenchError("out of memory") }
    let before = nghttp2_hd_inflate_get_dynamic_table_size(inflater)
    let fields = try inflate(block)
    let isCacheable = nghttp2_hd_inflate_get_dynamic_table_size(inflater) == before && cachedSuccessBlocks.count < 4
    // Once the table has changed, an index may refer to another field.
    if !isCacheable { cachedSuccessBlocks = [] }
    if let status = fields["grpc-status"].flatMap({ UInt32($0) }), status != 0 {
      cachedSuccessBlocks = []
      return (status, percentDecoded(fields["grpc-message"] ?? ""))
    }
    if let status = fields[":status"], status != "200" { return (2, "HTTP status \(status)") }
    if isCacheable { cachedSuccessBlocks.append(Array(block)) }
    return nil
  }

  private func inflate(_ block: UnsafeRawBufferPointer) throws -> [String: String] {
    var fields: [String: String] = [:]
    var rest = block.assumingMemoryBound(to: UInt8.self)
    var flags: Int32 = 0
    while flags & Int32(NGHTTP2_HD_INFLATE_FINAL.rawValue) == 0 {
      var field = nghttp2_nv()
      let used = nghttp2_hd_inflate_hd2(inflater, &field, &flags, rest.baseAddress, rest.count, 1)
      guard used >= 0 else { throw ConnectionError("the server's HTTP/2 headers cannot be decoded") }
      rest = UnsafeBufferPointer(rebasing: rest[used...])
      guard flags & Int32(NGHTTP2_HD_INFLATE_EMIT.rawValue) != 0 else { continue }
      fields[String(decoding: UnsafeBufferPointer(start: field.name, count: field.namelen), as: UTF8.self)] = String(
        decoding: UnsafeBufferPointer(start: field.value, count: field.valuelen), as: UTF8.self)
    }
    nghttp2_hd_inflate_end_headers(inflater)
    return fields
  }

  private func percentDecoded(_ text: String) -> String {
    let parts = text.utf8.split(separator: UInt8(ascii: "%"), omittingEmptySubsequences: false)
    let escaped = parts.dropFirst().flatMap { part in
      UInt8(String(decoding: part.prefix(2), as: UTF8.self), radix: 16).map { [$0] + part.dropFirst(2) } ?? [37] + part
    }
    return String(decoding: Array(parts[0]) + escaped, as: UTF8.self)
  }
}
