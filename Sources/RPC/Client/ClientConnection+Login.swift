// Authenticates a connection before its first request. The connection presents the client's shared token, or logs in to
// get one.

import NeedletailMessages

/// The authentication state of a connection.
struct LoginState {
  var isUnderWay = false
  /// The streams of the pending Authenticate and Credential requests, or 0 if none is pending.
  var loginStream: UInt32 = 0
  var tokenStream: UInt32 = 0
  /// The token that was presented last. Empty if there is none.
  var token = ""
  /// Requests that end after this offset in `submittedBytes` use `token`.
  var since: UInt64 = 0
}

extension ClientConnection {
  /// Presents the client's token, or starts a login if there is none.
  func startAuthentication() {
    guard let identity = endpoint.identity else { return }
    if let token = identity.token { return present(token) }
    login.isUnderWay = identity.canLogIn
    logIn()
  }

  /// The password is sent only after the server's Hello has arrived.
  func logIn() {
    guard login.isUnderWay, hello != nil, login.loginStream == 0, let request = endpoint.identity?.login else {
      return
    }
    login.loginStream = submit(.authenticate, request)
  }

  /// Applies `token` to all later requests. They need not wait for the response: if the server rejects the token, it
  /// also rejects them.
  private func present(_ token: String) {
    if !token.isEmpty || !login.token.isEmpty { login.tokenStream = submit(.credential, CredentialRequest(token)) }
    login.token = token
    login.since = submittedBytes
    login.isUnderWay = false
  }

  /// Handles the response to a login or token request. Returns false for any other response.
  func handleLoginResponse(_ response: ResponseFrame) throws(ClientError) -> Bool {
    if response.stream == login.tokenStream {
      login.tokenStream = 0
      return true
    }
    guard response.stream == login.loginStream else { return false }
    login.loginStream = 0
    if let error = response.error {
      try handleLoginError(error)
      return true
    }
    let token: String
    do { token = try AuthenticateResponse(response.body).token } catch { throw reject("malformed response: \(error)") }
    endpoint.identity?.keep(token)
    present(token)
    return true
  }

  private func handleLoginError(_ error: StatusError) throws(ClientError) {
    // Authentication is disabled, or the server does not implement it.
    if error == .authenticationNotEnabled || error.code == .unimplemented { return present("") }
    // Closing the connection would fail the calls in flight. Its replacement logs in.
    if error == .notProcessed, isDraining { return login.isUnderWay = false }
    switch error.code {
    case .unavailable, .deadlineExceeded, .resourceExhausted: break
    default:
      guard error == .tooManyRequests else { throw fail(.server(error)) }
    }
    throw fail(.unreachable("\(endpoint): \(error.message)"))
  }

  /// Handles an authentication failure of the request that ended at offset `end`. Returns true if the request can be
  /// retried once the connection is ready.
  func renewsLogin(for end: UInt64) -> Bool {
    guard let identity = endpoint.identity, identity.canLogIn else { return false }
    // The failure of an earlier token does not invalidate the current one.
    if end > login.since {
      identity.forget(login.token)
      if isReady { startAuthentication() }
    }
    return true
  }
}
