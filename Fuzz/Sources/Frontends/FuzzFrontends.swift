// Clients of all protocols, as the fuzzer's bytes tell them: whatever they say, the server lives, and the address sanitizer has
// nothing to say.
@testable import NeedletailSystem
@testable import NeedletailMessages
@testable import NeedletailTransport

func fuzzFrontends(_ bytes: UnsafeRawBufferPointer) {
  var input = Input(bytes)
  let isPolite = input.byte() & 3 != 0
  let pieces = Int(input.byte() & 7) + 1
  let said: [UInt8]
  switch input.byte() % 8 {
  case 0: said = input.rest()
  case 1, 2, 3: said = NativeClient.say(&input)
  case 4, 5: said = HTTPClient.say(&input)
  default: said = GRPCRequests.say(&input)
  }
  var chunks: [[UInt8]] = []
  let size = max(1, (said.count + pieces - 1) / pieces)
  for start in stride(from: 0, to: said.count, by: size) {
    chunks.append(Array(said[start..<min(said.count, start + size)]))
  }
  ScriptedServer.shared.serve(chunks, isPolite: isPolite)
}

/// Requests by the native protocol: any method, stream and deadline, and mostly a message that the method takes.
enum NativeClient {
  static func say(_ input: inout Input) -> [UInt8] {
    var out = OutBuffer()
    defer { out.free() }
    Preface.append(to: &out, version: input.byte() > 250 ? input.byte() : Preface.version)
    while !input.isEmpty {
      let method = Method.allCases[Int(input.byte()) % Method.allCases.count]
      let at = out.openFrame()
      message(method, &input).withUnsafeBytes { out.append($0) }
      let mostly = input.byte()
      out.closeFrame(
        at: at, rawMethod: mostly > 250 ? UInt16(input.number(2)) : method.rawValue,
        flags: mostly > 245 ? UInt16(input.byte()) : mostly & 3 == 0 ? 0 : FrameFlags.endOfStream,
        stream: mostly > 240 ? UInt32(input.number(4)) : UInt32(input.byte() & 7) + 1,
        status: mostly & 4 == 0 ? 0 : UInt32(truncatingIfNeeded: input.anyNumber()))
    }
    return Array(out.bytes)
  }

  private static func message(_ method: Method, _ input: inout Input) -> [UInt8] {
    if method == .snapshot {
      var request = SnapshotRequest()
      request.snapshotID = input.byte() & 1 == 0 ? 0 : input.anyNumber()
      request.offset = input.anyNumber()
      request.limit = UInt32(truncatingIfNeeded: input.anyNumber())
      request.isFinished = input.byte() & 3 == 0
      return request.encoded()
    }
    guard let rpc = RPC(method: method.rawValue), let shape = MessageTable.services.message(rpc.row.request) else {
      return input.take(Int(input.byte() & 15))
    }
    return input.message(shape)
  }
}
