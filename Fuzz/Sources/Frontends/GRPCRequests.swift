// Calls by gRPC: heads with every field that is read, and messages packed, cut or as they should be.
@testable import NeedletailMessages
@testable import NeedletailTransport

enum GRPCRequests {
  private static let units = Array("numSMHhx".utf8)
  private static let kinds = ["application/grpc", "application/grpc+proto", "application/grpcx", "text/plain"]
  private static let codings = ["identity", "gzip", "snappy"]

  static func say(_ input: inout Input) -> [UInt8] {
    var out = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + HTTP2Wire.frame(4, 0, 0, [])
    var stream: UInt32 = 1
    while !input.isEmpty {
      let rpc = RPC.allCases[Int(input.byte()) % RPC.allCases.count]
      let isAlone = input.byte() > 240
      out += HTTP2Wire.frame(1, isAlone ? 5 : 4, stream, head(rpc, &input))
      if !isAlone {
        let flags: UInt8 = input.byte() & 7 == 0 ? 0 : 1
        out += HTTP2Wire.frame(0, flags, stream, message(rpc, &input))
      }
      if input.byte() > 240 {
        out += HTTP2Wire.frame(input.byte(), input.byte(), UInt32(input.byte()), input.take(Int(input.byte())))
      }
      stream += 2
    }
    return out
  }

  private static func head(_ rpc: RPC, _ input: inout Input) -> [UInt8] {
    var block = HTTP2Wire.literal(":method", Array("POST".utf8)) + HTTP2Wire.literal(":scheme", Array("http".utf8))
    block += HTTP2Wire.literal(":path", input.byte() > 250 ? input.take(Int(input.byte() & 63)) : Array(rpc.path.utf8))
    block += HTTP2Wire.literal("content-type", Array(kinds[input.byte() > 230 ? Int(input.byte() & 3) : 0].utf8))
    if input.byte() & 1 == 0 {
      let digits = Array(String(input.anyNumber()).utf8.prefix(Int(input.byte() & 7) + 1))
      block += HTTP2Wire.literal("grpc-timeout", digits + [units[Int(input.byte() & 7)]])
    }
    if input.byte() & 7 == 0 { block += HTTP2Wire.literal("grpc-encoding", Array(codings[Int(input.byte()) % 3].utf8)) }
    return block
  }

  private static func message(_ rpc: RPC, _ input: inout Input) -> [UInt8] {
    let shape = MessageTable.services.message(rpc.row.request) ?? MessageTable.services.message("LeaderRequest")
    let body = input.byte() > 240 ? input.take(Int(input.byte() & 31)) : shape.map { input.message($0) } ?? []
    let size = input.byte() > 250 ? UInt32(truncatingIfNeeded: input.anyNumber()) : UInt32(body.count)
    let isPacked: UInt8 = input.byte() > 245 ? 1 : 0
    return [isPacked] + (0..<4).map { UInt8(truncatingIfNeeded: size >> (24 - 8 * $0)) } + body
  }
}
