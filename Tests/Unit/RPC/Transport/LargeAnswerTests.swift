// Deferred responses that are too large for any client.
import Glibc
import Testing

@testable import NeedletailTransport

@Suite struct LargeAnswerTests {
  /// The body's memory is unreadable, so any attempt to copy it crashes.
  @Test func a2GiBResponseSentToAReactorBecomesAResourceExhaustedErrorWithoutBeingCopied() throws {
    let group = try ReactorGroup(count: 1)
    defer { group.free() }
    let size = FrameLimits.responseBodyBytes + 1
    let memory = try #require(mmap(nil, size, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0))
    defer { munmap(memory, size) }
    group.reply(to: .none, status: 0, body: UnsafeRawBufferPointer(start: memory, count: size))
    let mail = try #require(group.mailbox(0).takeAll())
    #expect(mail.pointee.status == StatusCode.resourceExhausted.rawValue)
    #expect(
      String(decoding: mail.body, as: UTF8.self)
        == "trying to send message larger than max (2147483648 vs. 2147483647)")
    #expect(Mailbox.next(after: mail) == nil)
  }
}
