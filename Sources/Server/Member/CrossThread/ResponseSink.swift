// Delivers responses that are produced outside the reactor that received the request.
import NeedletailMessages

package protocol ResponseSink: AnyObject, Sendable {
  /// If `status` is 0, `body` is the response message. Otherwise it is the error text. The bytes are valid only during
  /// the call.
  func reply(to address: ReplyAddress, status: UInt32, body: UnsafeRawBufferPointer)

  /// Delivers the responses of one commit or turn. Each reactor is woken once, after all its responses are queued.
  func reply(_ responses: [Applier.Response])
}

extension ResponseSink {
  package func reply(_ responses: [Applier.Response]) {
    for response in responses { reply(to: response.address, status: response.status, body: response.body) }
  }

  package func reject(_ address: ReplyAddress, _ error: StatusError) {
    var text = error.message
    text.withUTF8 { reply(to: address, status: error.code.rawValue, body: UnsafeRawBufferPointer($0)) }
  }

  package func respond(_ address: ReplyAddress, _ message: some ProtoEncodable) {
    message.encoded().withUnsafeBytes { reply(to: address, status: 0, body: $0) }
  }
}
