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

  package init() {}

  package var isEmpty: Bool { calls.isEmpty && connections.isEmpty }

  package mutating func add(_ notice: Notice) {
    switch notice {
    case .call(let address): calls.insert(CallName(address))
    case .connection(let address): connections.insert(CallName(address).connection)
    }
  }

  package func contains(_ address: ReplyAddress?) -> Bool {
    guard let name = address.map(CallName.init) else { return false }
    return calls.contains(name) || connections.contains(name.connection)
  }
}
