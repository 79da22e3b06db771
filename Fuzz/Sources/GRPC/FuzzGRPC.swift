// A client's life on one HTTP/2 connection, as the fuzzer's bytes tell it: honest frames, any frames, windows that open a little,
// answers taken or not. Whatever comes, the server's bytes are frames, messages are what was written, no window is overrun, and
// nothing is left when the connection is gone.
import Glibc
@testable import NeedletailMessages
@testable import NeedletailSystem

@testable import NeedletailTransport

func fuzzGRPC(_ bytes: UnsafeRawBufferPointer) {
  var input = Input(bytes)
  guard let server = SessionServer(refusing: input.byte()) else { return }
  defer { server.close() }
  let client = SessionClient(server, window: UInt32(input.number(3) & 0x3ffff))
  while !input.isEmpty, !server.isOver {
    switch input.byte() % 13 {
    case 0, 1: client.open(isStream: input.byte() & 1 == 0, isEnd: input.byte() & 1 == 0, &input)
    case 2, 3: client.message(&input)
    case 4: client.data(input.take(Int(input.byte())), isEnd: input.byte() & 1 == 0, &input)
    case 5, 6: client.openWindow(&input)
    case 7: client.reset(&input)
    case 8: client.ping()
    case 9: client.anyFrame(&input)
    case 10: client.takeOutput()
    case 11: client.largeMessage(&input)
    default: server.advanceClock(UInt64(input.byte()) * 500)
    }
    client.look()
  }
}
