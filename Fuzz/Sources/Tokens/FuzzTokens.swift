// JSON Web Tokens: what the server has not signed is none, and what it has signed may say anything without ending it.

@testable import NeedletailMember
@testable import NeedletailServices

private let keys: JWTKeys = {
  do { return try JWTKeys(method: "HS256", publicKey: nil, privateKey: [1, 2, 3], ttl_s: 3_600) } catch {
    fatalError("\(error)")
  }
}()

func fuzzTokens(_ bytes: UnsafeRawBufferPointer) {
  var input = Input(bytes)
  switch input.byte() % 3 {
  case 0: precondition(user(of: input.rest()) == nil, "a token without the key")
  case 1: changeToken(&input)
  default: signAnything(&input)
  }
}

private func user(of token: [UInt8]) -> [UInt8]? { token.withUnsafeBytes { keys.session($0) }?.caller.name }

private func changeToken(_ input: inout Input) {
  let name = String(decoding: input.take(1 + Int(input.byte() & 63)), as: UTF8.self)
  guard let text = try? keys.token(name, revision: max(1, input.number(7))) else { fatalError("no token") }
  let token = Array(text.utf8)
  precondition(user(of: token) == Array(name.utf8), "a token of another user")
  let changed = spliced(token, &input)
  precondition(changed == token || user(of: changed) == nil, "a changed token")
}

/// Whoever else has the key may issue tokens, with any claims.
private func signAnything(_ input: inout Input) {
  let times = (0..<2).map { _ in Int64(truncatingIfNeeded: input.number(8)) }
  let claims = #"{"username":"a","revision":\#(input.number(8)),"exp":\#(times[0]),"nbf":\#(times[1])}"#
  let body = spliced(Array(claims.utf8), &input)
  _ = keys.signed(head: spliced(Array(#"{"alg":"HS256"}"#.utf8), &input), claims: body).map(user)
}

private func spliced(_ text: [UInt8], _ input: inout Input) -> [UInt8] {
  var text = text
  let start = Int(input.number(2)) % (text.count + 1)
  text.replaceSubrange(start..<min(text.count, start + Int(input.byte())), with: input.take(Int(input.byte())))
  return text
}
