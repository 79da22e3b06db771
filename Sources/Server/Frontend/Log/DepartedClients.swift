// The names of native clients that have disconnected while their frames waited. The queues find those frames a little later.
import NeedletailMember
import NeedletailTransport

struct DepartedClients {
  private static var countMax: Int { 16_384 }

  private var names: (older: [UInt64: ClientName], newer: [UInt64: ClientName]) = ([:], [:])

  private static func key(_ connection: WaitingCalls.Connection) -> UInt64 {
    UInt64(connection.slot) << 32 | UInt64(connection.generation)
  }

  mutating func add(_ connection: ConnectionPointer) {
    if names.newer.count < Self.countMax { names.newer[Self.key(connection.name)] = connection.pointee.client.name }
  }

  subscript(connection: WaitingCalls.Connection) -> ClientName {
    names.newer[Self.key(connection)] ?? names.older[Self.key(connection)] ?? ClientName()
  }

  /// Forgets the clients that had left before the previous call.
  mutating func age() { names = (names.newer, [:]) }
}
