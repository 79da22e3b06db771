// Where responses go that are not made by the reactor that has the request.
import NeedletailMessages

package protocol ResponseSink: AnyObject, Sendable {
  /// `status` 0: `body` is the response message; otherwise the error's text. The bytes are valid during the call only.
  func reply(to address: ReplyAddress, status: UInt32, body: UnsafeRawBufferPointer)

  /// The responses of one commit or turn: each reactor is woken once, when it has all of its own.
  func reply(_ answers: [Applier.Answer])
}

extension ResponseSink {
  package func reply(_ answers: [Applier.Answer]) {
    for answer in answers { reply(to: answer.address, status: answer.status, body: answer.body) }
  }

  package func refuse(_ address: ReplyAddress, _ error: StatusError) {
    var text = error.message
    text.withUTF8 { reply(to: address, status: error.code.rawValue, body: UnsafeRawBufferPointer($0)) }
  }

  package func answer(_ address: ReplyAddress, _ message: some ProtoEncodable) {
    message.encoded().withUnsafeBytes { reply(to: address, status: 0, body: $0) }
  }
}
