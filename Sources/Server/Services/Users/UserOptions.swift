// Authentication options.
import NeedletailMessages

package struct UserOptions: Sendable {
  package enum Tokens: Sendable {
    /// Random strings. Each member maps them to their users.
    case simple
    case jwt(JWTKeys)
    /// No tokens: clients authenticate only by certificate.
    case none

    /// The most invalid tokens that a reactor checks per address and second. A signature check takes up to a
    /// millisecond.
    package var invalidPerSecondMax: Int { if case .jwt = self { 50 } else { 2_000 } }
  }

  package var tokens = Tokens.simple
  /// The idle time in seconds after which a simple token expires.
  package var tokenTTL = 300
  /// Each increment doubles the work.
  package var bcryptCost = UserOptions.standardCost
  /// Applies only to new passwords.
  package var passwordBytesMin = 0
  package static let standardCost = 10
  package static let costs = 4...31

  package init() {}

  /// The stored form of a password.
  package func hash(_ password: String) throws(StatusError) -> String {
    try Password.hash(PlainPassword(password.utf8), cost: bcryptCost)
  }
}
