// Routing of the responses and stream messages that other threads produce.
import NeedletailMember
import NeedletailMessages
import NeedletailSystem

/// Implemented by the owner of the clients' connections. Any thread may call it.
package protocol ReplySink: ResponseSink {
  /// Sends messages on the streams of one reactor.
  func deliver(_ delivery: StreamDelivery, to reactor: UInt16)

  /// The memory for all clients' requests and responses, and whether it is used up.
  var bufferBytesMax: Int { get }
  var isMemoryShort: Bool { get }
  /// Whether the reactors have more than a turn's worth of `replyCharged` responses to take.
  var isBehind: Bool { get }
  /// Counts memory in which a response is built. A negative number returns it.
  func charge(_ bytes: Int)
  /// Sends a response that has waited for memory. It counts from now on, and is not rejected.
  func replyCharged(to address: ReplyAddress, body: UnsafeRawBufferPointer)
}

/// The defaults, for sinks without streams and without a limit.
extension ReplySink {
  package func deliver(_ delivery: StreamDelivery, to reactor: UInt16) {}
  package var bufferBytesMax: Int { .max }
  package var isMemoryShort: Bool { false }
  package var isBehind: Bool { false }
  package func charge(_ bytes: Int) {}
  package func replyCharged(to address: ReplyAddress, body: UnsafeRawBufferPointer) {
    reply(to: address, status: 0, body: body)
  }
}

/// Routes each response by its request's `Origin`. It holds only the inboxes of the server's own threads. The threads
/// hold this object, so holding them would form a reference cycle.
package final class Replies: ReplySink {
  package struct Response: Sendable {
    package let number: UInt32
    package let status: UInt32
    package let body: [UInt8]
  }

  private let clients: any ReplySink
  package let comparison = Worker<Response>("compare", niceness: 10)
  let recipes = Worker<RecipeCore.Message>("recipes")
  let logins: Logins
  private let inbox: MemberInbox

  package init(clients: any ReplySink, _ inbox: MemberInbox) {
    (self.clients, self.inbox, logins) = (clients, inbox, Logins(clients))
  }

  package func reply(to address: ReplyAddress, status: UInt32, body: UnsafeRawBufferPointer) {
    switch address.origin {
    case .client: clients.reply(to: address, status: status, body: body)
    case .peer: inbox.deliver(.served(address, status: status, [UInt8](body)))
    case .service(.logins): logins.complete(address, status: status, body: body)
    case .service(.comparison): comparison.post(Response(number: address.stream, status: status, body: [UInt8](body)))
    case .service(.recipes): recipes.post(.responded(call: address.stream, status: status, body: [UInt8](body)))
    }
  }

  package func reply(_ responses: [Applier.Response]) {
    func isForClient(_ response: Applier.Response) -> Bool {
      if case .client = response.address.origin { true } else { false }
    }
    guard !responses.allSatisfy(isForClient) else { return clients.reply(responses) }
    for response in responses where !isForClient(response) {
      reply(to: response.address, status: response.status, body: response.body)
    }
    clients.reply(responses.filter(isForClient))
  }

  package var bufferBytesMax: Int { clients.bufferBytesMax }
  package var isMemoryShort: Bool { clients.isMemoryShort }
  package var isBehind: Bool { clients.isBehind }
  package func charge(_ bytes: Int) { clients.charge(bytes) }

  package func replyCharged(to address: ReplyAddress, body: UnsafeRawBufferPointer) {
    guard case .client = address.origin else { return reply(to: address, status: 0, body: body) }
    clients.replyCharged(to: address, body: body)
  }

  package func deliver(_ delivery: StreamDelivery, to reactor: UInt16) {
    guard Origin(reactor: reactor) == .service(.recipes) else { return clients.deliver(delivery, to: reactor) }
    recipes.post(.delivered(delivery))
  }
}
