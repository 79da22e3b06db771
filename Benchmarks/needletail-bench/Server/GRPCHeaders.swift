// The header blocks of gRPC calls (RFC 7541): a field is spelled out once, which enters it into the server's table, and named by its
// place there from then on.

struct GRPCHeaders {
  private enum Field {
    case range, put, deleteRange, authority, type, trailers

    /// A literal that enters the table; names are those of the static one where it has them.
    var literal: [UInt8] {
      func text(_ value: String) -> [UInt8] { [UInt8(value.utf8.count)] + Array(value.utf8) }
      return switch self {
      case .range: [0x44] + text("/etcdserverpb.KV/Range")
      case .put: [0x44] + text("/etcdserverpb.KV/Put")
      case .deleteRange: [0x44] + text("/etcdserverpb.KV/DeleteRange")
      case .authority: [0x41] + text("127.0.0.1")
      case .type: [0x5F] + text("application/grpc")
      case .trailers: [0x40] + text("te") + text("trailers")
      }
    }
  }

  /// In the order they came; the newest has index 62.
  private var entered: [Field] = []
  /// Blocks that name places alone, until the table grows.
  private var known = Self.none
  private static let none = (get: [UInt8](), put: [UInt8](), remove: [UInt8]())

  /// The first block of a connection, for a `path` of less than 127 bytes.
  static func literalBlock(_ path: String) -> [UInt8] {
    let start: [UInt8] = [0x83, 0x86, 0x44, UInt8(path.utf8.count)]
    return start + path.utf8 + [Field.authority, .type, .trailers].flatMap(\.literal)
  }

  mutating func block(_ test: ServerTest) -> [UInt8] {
    let block = test == .get ? known.get : test == .put ? known.put : known.remove
    return block.isEmpty ? make(test) : block
  }

  private mutating func make(_ test: ServerTest) -> [UInt8] {
    let before = entered.count
    // :method POST, :scheme http.
    var block: [UInt8] = [0x83, 0x86]
    for field in [test == .get ? .range : test == .put ? .put : .deleteRange, Field.authority, .type, .trailers] {
      if let place = entered.firstIndex(of: field) {
        block.append(0x80 | UInt8(61 + entered.count - place))
      } else {
        entered.append(field)
        block += field.literal
      }
    }
    if entered.count > before {
      known = Self.none
    } else {
      switch test {
      case .get: known.get = block
      case .put: known.put = block
      case .remove: known.remove = block
      }
    }
    return block
  }
}
