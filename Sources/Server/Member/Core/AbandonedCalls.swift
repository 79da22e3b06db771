// Requests whose clients have stopped waiting: the deadline passed, the request was cancelled, or the connection closed.
import NeedletailMessages

/// Collects notices, so that each queue is searched once for all of them.
package struct AbandonedCalls {
  package enum Notice: Sendable {
    case call(ReplyAddress)
    /// Every request of this address's connection.
    case connection(ReplyAddress)
  }

  private var calls: Set<CallID> = []
  private var connections: Set<CallID.Connection> = []

  var isEmpty: Bool { calls.isEmpty && connections.isEmpty }

  mutating func add(_ notice: Notice) {
    switch notice {
    case .call(let address): calls.insert(CallID(address))
    case .connection(let address): connections.insert(CallID(address).connection)
    }
  }

  func contains(_ address: ReplyAddress?) -> Bool {
    guard let name = address.map(CallID.init) else { return false }
    return calls.contains(name) || connections.contains(name.connection)
  }
}

/// Identifies a call: its reply address without the fields that only a response needs.
package struct CallID: Hashable, Sendable {
  package struct Connection: Hashable, Sendable {
    let reactor: UInt16
    let slot: UInt32
    let generation: UInt32
  }

  package let connection: Connection
  package let stream: UInt32

  package init(_ address: ReplyAddress) {
    connection = Connection(reactor: address.reactor, slot: address.slot, generation: address.generation)
    stream = address.stream
  }
}
