// Adds the token to the log's response to a login. Only the client receives the token, so it never enters the log.
// Other Auth requests that must see the log's result before their client does use the same route.
import CXCrypt
import NeedletailMember
import NeedletailMessages
import NeedletailSystem

final class Logins: Sendable {
  typealias Handler = @Sendable (_ status: UInt32, _ body: UnsafeRawBufferPointer) -> Void

  private struct Waiting {
    var last: UInt32 = 0
    var responses: [UInt32: Handler] = [:]
  }

  private let clients: any ReplySink
  private let waiting = Guarded(Waiting())

  init(_ clients: any ReplySink) { self.clients = clients }

  /// Returns the reply address for the login's proposal.
  func expect(_ token: String, for client: ReplyAddress) -> ReplyAddress {
    intercept(client) { [clients] status, body in
      guard status == 0 else { return clients.reply(to: client, status: status, body: body) }
      var response = AuthenticateResponse()
      response.header = (try? HeaderResponse(body).header) ?? ResponseHeader()
      response.token = token
      clients.respond(client, response)
    }
  }

  /// An address whose one reply goes to `handler` instead of the client.
  func intercept(_ client: ReplyAddress, _ handler: @escaping Handler) -> ReplyAddress {
    let number = waiting.withLock { waiting in
      repeat { waiting.last &+= 1 } while waiting.responses[waiting.last] != nil
      waiting.responses[waiting.last] = handler
      return waiting.last
    }
    return ReplyAddress(.logins, method: client.method, number: number, startedAt_ns: client.startedAt_ns)
  }

  /// Drops the handler of a request that could not be proposed.
  func forget(_ address: ReplyAddress) { waiting.withLock { $0.responses[address.stream] = nil } }

  func complete(_ address: ReplyAddress, status: UInt32, body: UnsafeRawBufferPointer) {
    let handler = waiting.withLock { $0.responses.removeValue(forKey: address.stream) }
    handler?(status, body)
  }

  /// 24 letters: 137 bits.
  static func makeToken() throws(StatusError) -> String {
    let letters = Array("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ".utf8)
    var token: [UInt8] = []
    while token.count < 24 {
      var byte: UInt8 = 0
      guard getrandom(&byte, 1, 0) == 1 else { throw StatusError(.internal, "needletail: getrandom failed") }
      // Reject the highest values to avoid modulo bias.
      if Int(byte) < 256 / letters.count * letters.count { token.append(letters[Int(byte) % letters.count]) }
    }
    return String(decoding: token, as: UTF8.self)
  }
}
