// How a connection tells who calls, before its first request: with the token that others of the client have, or one that it
// gets by logging in.

import NeedletailMessages

/// Where a connection stands with its token.
struct LoginState {
  var isUnderWay = false
  /// The streams of the login and of the token that are not answered; 0: none.
  var loginStream: UInt32 = 0
  var tokenStream: UInt32 = 0
  /// What was presented last; empty: nothing.
  var token = ""
  /// Requests that end behind this byte were made with it.
  var since: UInt64 = 0
}

extension ClientConnection {
  /// Presents the client's token, or begins to get one.
  func tellWhoCalls() {
    guard let identity = endpoint.identity else { return }
    if let token = identity.token { return present(token) }
    login.isUnderWay = identity.canLogIn
    logIn()
  }

  /// The password goes to nobody who has not greeted as a server does.
  func logIn() {
    guard login.isUnderWay, hello != nil, login.loginStream == 0, let request = endpoint.identity?.login else {
      return
    }
    login.loginStream = submit(.authenticate, request)
  }

  /// `token` holds for all that is submitted from here on. Its answer need not be waited for: where it is refused, so is
  /// what follows.
  private func present(_ token: String) {
    if !token.isEmpty || !login.token.isEmpty { login.tokenStream = submit(.credential, CredentialRequest(token)) }
    login.token = token
    login.since = submittedBytes
    login.isUnderWay = false
  }

  /// False where the answer is to somebody else's request.
  func takeLogin(_ answer: Answer) throws(ClientError) -> Bool {
    if answer.stream == login.tokenStream {
      login.tokenStream = 0
      return true
    }
    guard answer.stream == login.loginStream else { return false }
    login.loginStream = 0
    if let error = answer.error {
      try takeRefusal(error)
      return true
    }
    let token: String
    do { token = try AuthenticateResponse(answer.body).token } catch { throw reject("malformed response: \(error)") }
    endpoint.identity?.keep(token)
    present(token)
    return true
  }

  private func takeRefusal(_ error: StatusError) throws(ClientError) {
    // Nobody is asked who calls, or the server is older than users are.
    if error == .authenticationNotEnabled || error.code == .unimplemented { return present("") }
    switch error.code {
    case .unavailable, .deadlineExceeded, .resourceExhausted: break
    default:
      guard error == .tooManyRequests else { throw fail(.server(error)) }
    }
    throw fail(.unreachable("\(endpoint): \(error.message)"))
  }

  /// For a request that ended at `end` and was refused for its token. True: it can be made again, once the connection is
  /// ready.
  func renewsLogin(for end: UInt64) -> Bool {
    guard let identity = endpoint.identity, identity.canLogIn else { return false }
    // What was made with an earlier token says nothing of this one.
    if end > login.since {
      identity.forget(login.token)
      if isReady { tellWhoCalls() }
    }
    return true
  }
}
