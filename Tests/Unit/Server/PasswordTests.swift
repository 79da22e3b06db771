// Password hashing, checked against published hashes.
import Glibc
import NeedletailMessages
import NeedletailSystem
import TestSupport
import Testing

@testable import NeedletailServices

private func plain(_ text: String) -> PlainPassword { PlainPassword(text.utf8) }

@Suite struct PasswordTests {
  /// Made by Go's and OpenBSD's bcrypt.
  @Test(arguments: [
    ("U*U", "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"),
    ("U*U*", "$2a$05$CCCCCCCCCCCCCCCCCCCCC.VGOzA784oUp/Z0DY336zx7pLYAy0lwK"),
    ("U*U*U", "$2a$05$XXXXXXXXXXXXXXXXXXXXXOAcXxm9kjPGEMsLznoKqmqw7tc8WCx4a"),
  ])
  func publishedBcryptHashesMatchTheirPasswords(_ password: String, _ hash: String) {
    #expect(Password.matches(plain(password), Array(hash.utf8), cost: 4))
    #expect(!Password.matches(plain(password + "x"), Array(hash.utf8), cost: 4))
  }

  @Test func aSaltedHashMatchesOnlyItsOwnPassword() throws {
    let hash = try Password.hash(plain("pässword"), cost: 4)
    #expect(hash.hasPrefix("$2a$04$") && hash.utf8.count == 60)
    #expect(try Password.hash(plain("pässword"), cost: 4) != hash)
    #expect(Password.matches(plain("pässword"), Array(hash.utf8), cost: 4))
    for (password, stored) in [
      ("", hash), ("password", hash), ("", ""), ("x", ""), ("x", "$2a$04$"), ("x", "nonsense"),
    ] {
      #expect(!Password.matches(plain(password), Array(stored.utf8), cost: 4))
    }
    #expect(throws: StatusError.self) { try Password.hash(plain(String(repeating: "x", count: 73)), cost: 4) }
  }

  @Test func loginsYieldToOtherThreadsAndNewPasswordsDoNot() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path)
    defer { running.node.stop() }
    /// Of the calling thread.
    @Sendable func niceness() -> Int32 { getpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0) }
    let (server, own) = (running.node.server, niceness())
    for (threads, expected) in [(server.logins, max(own, 5)), (server.passwords, own)] {
      let address = running.sink.address()
      try threads.post(address) { (_) throws(StatusError) in throw StatusError(.unknown, "\(niceness())") }
      #expect(running.sink.wait(for: address)?.text == "\(expected)")
    }
  }

  @Test func aNewPasswordDoesNotWaitBehindLogins() throws {
    let directory = try TemporaryDirectory()
    let running = try RunningNode(directory.path) { $0.users.bcryptCost = 4 }
    let isDone = Guarded(false)
    defer { running.node.stop() }
    defer { isDone.withLock { $0 = true } }
    for _ in 0..<Processors.count {
      try running.node.server.logins.post(running.sink.address(), from: 1) { _ in
        while !isDone.withLock({ $0 }) { usleep(1_000) }
      }
    }
    var request = UserAddRequest()
    (request.name, request.password) = ("anna", "password")
    let address = running.sink.address()
    try RunningNode.call(request.encoded()) { (body) throws(StatusError) in
      try running.node.server.changeUsers(.userAdd, body, reply: address, by: nil)
    }
    #expect(running.sink.wait(for: address)?.status == .ok)
  }

  @Test func extractingAPasswordZeroesItsBytesInTheRequestBuffer() throws {
    var request = AuthenticateRequest(name: "anna", password: "first").encoded()
    request += AuthenticateRequest(password: "pässword").encoded()
    let password = try request.withUnsafeMutableBytes { try PlainPassword.take(from: UnsafeRawBufferPointer($0)) }
    #expect(password.withCString { $0.map { String(cString: $0) } } == "pässword")
    let wiped = AuthenticateRequest(name: "anna", password: String(repeating: "\0", count: 5)).encoded()
    #expect(request == wiped + AuthenticateRequest(password: String(repeating: "\0", count: 9)).encoded())

    var invalid: [UInt8] = [0x12, 2, 0x61, 0xff]
    #expect(throws: ProtoError.self) {
      try invalid.withUnsafeMutableBytes { try PlainPassword.take(from: UnsafeRawBufferPointer($0)) }
    }
    #expect(invalid == [0x12, 2, 0, 0])
  }
}
