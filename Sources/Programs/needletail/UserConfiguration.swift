// The authentication flags, with etcd's validation and messages.
import Glibc
import NeedletailMessages
import NeedletailServices

struct UserConfiguration: Sendable {
  private(set) var warnings: [FlagValues.Warning] = []
  private(set) var objections: [String] = []
  /// The common name of a client certificate is used as the user name. On a replica it never is.
  let usesCertificates: Bool
  /// The path of the private key that signs JWTs.
  private(set) var privateKeyPath: String?

  init(_ flags: FlagValues, _ options: inout UserOptions) throws(FlagError) {
    usesCertificates = flags.isOn(.clientCertAuth) && !flags.isSet(.replicaOf)
    let costs = UserOptions.costs
    if !costs.contains(options.bcryptCost) {
      warnings.append(
        FlagValues.Warning(
          message: "use default bcrypt cost instead of the invalid given cost", name: "--bcrypt-cost",
          why: "\(options.bcryptCost) is not between \(costs.lowerBound) and \(costs.upperBound)"))
      options.bcryptCost = UserOptions.standardCost
    }
    do { options.tokens = try tokens(flags.text(.authToken)) } catch {
      // An invalid JWT configuration must not fall back to simple tokens.
      if flags.text(.authToken).hasPrefix("jwt") { throw error }
      objections.append("\(error.description): use simple, which is the default, or jwt")
    }
  }

  private mutating func tokens(_ text: String) throws(FlagError) -> UserOptions.Tokens {
    let parts = text.split(separator: ",", omittingEmptySubsequences: false).map(String.init)
    var given: [String: String] = [:]
    for part in parts.dropFirst() {
      let sides = part.split(separator: "=", omittingEmptySubsequences: false).map(String.init)
      guard sides.count == 2, given.updateValue(sides[1], forKey: sides[0]) == nil else { throw Self.invalid }
    }
    switch parts[0] {
    case "": return .none
    case "simple": return .simple
    case "jwt":
      privateKeyPath = given["priv-key"]
      return .jwt(try Self.keys(given))
    default: throw FlagError(description: "--auth-token: unknown token type '\(parts[0])'")
    }
  }

  private static func keys(_ given: [String: String]) throws(FlagError) -> JWTKeys {
    let known = ["sign-method", "pub-key", "priv-key", "ttl"]
    guard let method = given["sign-method"], given.keys.allSatisfy({ known.contains($0) }) else { throw invalid }
    var ttl_s = 300
    if let text = given["ttl"] {
      guard let ttl = GoDuration(text), ttl.nanoseconds >= 1_000_000_000 else { throw invalid }
      ttl_s = Int(ttl.nanoseconds / 1_000_000_000)
    }
    let publicKey = try given["pub-key"].map { (path) throws(FlagError) in try file(path) }
    let privateKey = try given["priv-key"].map { (path) throws(FlagError) in try file(path) }
    do {
      return try JWTKeys(method: method, publicKey: publicKey, privateKey: privateKey, ttl_s: ttl_s)
    } catch {
      throw FlagError(description: "--auth-token: \(error)")
    }
  }

  private static var invalid: FlagError { FlagError(description: "--auth-token: auth: invalid auth options") }

  /// Reads at most 64 KiB, which is ample for a key.
  private static func file(_ path: String) throws(FlagError) -> [UInt8] {
    do { return try File<SystemError>(path).read(64 << 10) } catch {
      throw FlagError(description: "--auth-token: \(path): \(error.reason)")
    }
  }
}
