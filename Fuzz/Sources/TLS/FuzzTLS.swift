// The bytes between a TLS client and its server, cut, changed, dropped and added to, during the handshake and after it. A side
// may fail, but whatever it deciphers is what the other wrote.

func fuzzTLS(_ bytes: UnsafeRawBufferPointer) {
  var input = Input(bytes)
  let choice = input.byte()
  let client = Side(Policies.shared.clients[Int(choice & 1)])
  let server = Side(Policies.shared.servers[Int(choice >> 1 & 1)])
  // Without the client's hello, the server reads the fuzzer's bytes alone.
  if choice & 4 == 0 { client.receive(0, from: server) }
  var isHarmed = false
  for _ in 0..<64 where !input.isEmpty {
    let step = input.byte()
    let (side, other) = step & 1 == 0 ? (server, client) : (client, server)
    switch step >> 1 & 7 {
    case 0: side.receive(Int(input.byte()), from: other)
    case 1: side.receive(.max, from: other)
    case 2: settle(client, server)
    case 3, 4: side.write([UInt8](repeating: input.byte(), count: Int(input.number(2))))
    default:
      harm(&side.outgoing, &input)
      isHarmed = true
    }
  }
  settle(client, server)
  for (side, other) in [(client, server), (server, client)] {
    precondition(Array(other.written.prefix(side.read.count)) == side.read, "it read what nobody wrote")
    precondition(isHarmed || (side.isOpen && side.read.count == other.written.count), "a sound stream did not arrive")
  }
}

private func settle(_ client: Side, _ server: Side) {
  repeat {
    server.receive(.max, from: client)
    client.receive(.max, from: server)
  } while !client.outgoing.isEmpty
}

private func harm(_ wire: inout [UInt8], _ input: inout Input) {
  let start = Int(input.number(2)) % (wire.count + 1)
  let part = start..<min(wire.count, start + Int(input.byte()))
  switch input.byte() & 3 {
  case 0: wire.replaceSubrange(part, with: input.take(part.count))
  case 1: wire.removeSubrange(part)
  case 2: wire += Array(wire[part])
  default: wire.insert(contentsOf: input.take(Int(input.byte())), at: start)
  }
}
