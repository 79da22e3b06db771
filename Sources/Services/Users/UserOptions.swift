// How users prove who they are.

package struct UserOptions: Sendable {
  package enum Tokens: Sendable {
    /// Of letters; each member remembers whose they are.
    case simple
    case jwt(JWTKeys)
    /// Certificates alone.
    case none

    /// Wrong ones that a reactor looks at for one address in a second. Checking a signature takes up to a millisecond.
    package var wrongOnesMax: Int { if case .jwt = self { 50 } else { 2_000 } }
  }

  package var tokens = Tokens.simple
  /// How long a simple token lives without being used, in seconds.
  package var tokenTTL = 300
  /// Of bcrypt: each step doubles the work.
  package var bcryptCost = UserOptions.standardCost
  /// Of new passwords.
  package var passwordBytesMin = 0
  package static let standardCost = 10
  package static let costs = 4...31

  package init() {}
}
