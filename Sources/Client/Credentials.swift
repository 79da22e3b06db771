// Who a client is to servers that ask for users, and the token that its connections share.

import NeedletailMessages
import NeedletailThreads

/// A user name and password, or a token, for servers that have authentication enabled.
///
/// Pass it to `Client/init(endpoints:credentials:security:timeout:dialTimeout:)`. Printing or dumping the value reveals
/// neither the password nor the token.
public struct Credentials: Sendable, CustomStringConvertible, CustomReflectable {
  enum Kind {
    case password(name: String, String)
    case token(String)
  }

  let kind: Kind

  /// Creates password credentials. The client logs in when it connects, and again when a server rejects its token.
  public init(user: String, password: String) { kind = .password(name: user, password) }

  /// Creates credentials from an existing token, such as a JWT. The client never renews it.
  public init(token: String) { kind = .token(token) }

  /// A description that includes the user name, if known, and no secret.
  public var description: String {
    switch kind {
    case .password(let name, _): "user \(name)"
    case .token: "a token"
    }
  }

  /// An empty mirror, which keeps secrets out of `dump`.
  public var customMirror: Mirror { Mirror(self, children: []) }
}

/// The credentials, and the token that came of them. Unchecked: `shared` is touched only under `monitor`.
package final class ClientIdentity: @unchecked Sendable, Equatable, CustomReflectable {
  private let kind: Credentials.Kind
  private let monitor = Monitor()
  private var shared: String?

  package init(_ credentials: Credentials) {
    kind = credentials.kind
    if case .token(let token) = kind { shared = token }
  }

  /// What connections present; nil before the first login.
  var token: String? { monitor.locked { shared } }

  /// Nil where there is a token, and no more.
  var login: AuthenticateRequest? {
    guard case .password(let name, let password) = kind else { return nil }
    return AuthenticateRequest(name: name, password: password)
  }

  var canLogIn: Bool { if case .password = kind { true } else { false } }

  func keep(_ token: String) { monitor.locked { shared = token } }

  /// A server does not take this token: unless another connection has got a new one meanwhile, there is none.
  func forget(_ token: String) {
    guard canLogIn else { return }
    monitor.locked { if shared == token { shared = nil } }
  }

  package var customMirror: Mirror { Mirror(self, children: []) }

  package static func == (a: ClientIdentity, b: ClientIdentity) -> Bool { a === b }
}

extension Endpoint {
  /// The endpoint, to whose server connections say that they are `identity`.
  package func called(by identity: ClientIdentity?) -> Endpoint {
    var endpoint = self
    endpoint.identity = identity
    return endpoint
  }
}

extension StatusError {
  /// The request was refused for its token, or for want of one: after a login it may be taken. It had no effect.
  var wantsLogin: Bool { StatusError.wantingLogin.contains(self) }

  /// The same of a watch, whose end comes with the error's text.
  static func wantsLogin(_ reason: String) -> Bool { wantingLogin.contains { reason.hasSuffix($0.message) } }

  private static let wantingLogin = [StatusError.invalidAuthToken, .oldAuthRevision, .emptyUserName]
}
