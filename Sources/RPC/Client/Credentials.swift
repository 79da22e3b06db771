// A client's credentials, and the auth token that its connections share.

import NeedletailMessages
import NeedletailSystem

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

/// The credentials and the current token. Unchecked because `monitor` guards `shared`.
package final class ClientIdentity: @unchecked Sendable, Equatable, CustomReflectable {
  private let kind: Credentials.Kind
  private let monitor = Monitor()
  private var shared: String?

  package init(_ credentials: Credentials) {
    kind = credentials.kind
    if case .token(let token) = kind { shared = token }
  }

  /// The token that connections present. Nil until a login succeeds, unless the credentials are a token.
  var token: String? { monitor.locked { shared } }

  /// The login request, or nil if the credentials are only a token.
  var login: AuthenticateRequest? {
    guard case .password(let name, let password) = kind else { return nil }
    return AuthenticateRequest(name: name, password: password)
  }

  var canLogIn: Bool { if case .password = kind { true } else { false } }

  func keep(_ token: String) { monitor.locked { shared = token } }

  /// Discards a token that a server rejected, unless another connection has already replaced it.
  func forget(_ token: String) {
    guard canLogIn else { return }
    monitor.locked { if shared == token { shared = nil } }
  }

  package var customMirror: Mirror { Mirror(self, children: []) }

  package static func == (a: ClientIdentity, b: ClientIdentity) -> Bool { a === b }
}

extension Endpoint {
  /// Returns a copy of the endpoint whose connections authenticate as `identity`.
  package func called(by identity: ClientIdentity?) -> Endpoint {
    var endpoint = self
    endpoint.identity = identity
    return endpoint
  }
}

extension StatusError {
  /// The request had an invalid, stale or missing token. It had no effect, and may succeed after a login.
  var requiresLogin: Bool { StatusError.loginErrors.contains(self) }

  /// The same check for a watch's cancel reason, which contains only the error text.
  static func requiresLogin(_ reason: String) -> Bool { loginErrors.contains { reason.hasSuffix($0.message) } }

  private static let loginErrors = [StatusError.invalidAuthToken, .oldAuthRevision, .emptyUserName]
}
