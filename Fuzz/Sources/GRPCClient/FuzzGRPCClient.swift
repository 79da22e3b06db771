// What needletailctl's gRPC client receives from a server. Whatever arrives, it produces whole native frames, first a
// Hello and then only for open calls, or fails with a typed error. While the server follows the protocol, the
// connection stays open, and each call gets exactly the server's messages and status.

@testable import NeedletailClient

func fuzzGRPCClient(_ bytes: UnsafeRawBufferPointer) {
  var input = Input(bytes)
  guard let endpoint = try? Endpoint("localhost:2379"), let exchange = try? GRPCExchange(endpoint) else {
    fatalError("cannot create a translator")
  }
  // Half of the inputs stay valid, because only then are the results known.
  let actions: UInt8 = input.bool() ? 16 : 11
  do throws(ClientError) {
    try exchange.handshake(isValid: input.byte() < 250, &input)
    while !input.isEmpty, exchange.isReady {
      switch input.byte() % actions {
      case 0, 1, 2: try exchange.open(&input)
      case 3, 4, 5: try exchange.sendMessage(&input)
      case 6, 7: try exchange.sendTrailers(&input)
      case 8: try exchange.sendReset(&input)
      case 9: try exchange.continueRequest(&input)
      case 10: try exchange.sendPing(&input)
      case 11, 12: try exchange.sendAnyHeaders(&input)
      case 13: try exchange.sendAnyData(&input)
      default: try exchange.sendAnyFrame(&input)
      }
    }
  } catch {
    guard case .disconnected = error, !exchange.isValid else { fatalError("unexpected error: \(error)") }
  }
}
