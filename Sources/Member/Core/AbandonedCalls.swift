// Requests whose clients have stopped waiting: the deadline passed, the request was cancelled, or the connection closed.
import NeedletailMessages

/// Collects notices, so that each queue is searched once for all of them.
package struct AbandonedCalls {
  package enum Notice: Sendable {
    case call(ReplyAddress)
    /// Every request of this address's connection.
    case connection(ReplyAddress)
  }

  private var calls: Set<CallName> = []
  private var connections: Set<CallName.Connection> = []

  var isEmpty: Bool { calls.isEmpty && connections.isEmpty }

  mutating func add(_ notice: Notice) {
    switch notice {
    case .call(let address): calls.insert(CallName(address))
    case .connection(let address): connections.insert(CallName(address).connection)
    }
  }

  func contains(_ address: ReplyAddress?) -> Bool {
    guard let name = address.map(CallName.init) else { return false }
    return calls.contains(name) || connections.contains(name.connection)
  }
}

/// Names a call from outside: an answer's address without what only answers need.
package struct CallName: Hashable, Sendable {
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
