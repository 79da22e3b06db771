// The authentication flags, with etcd's validation and messages.
import Glibc
import NeedletailMessages
import NeedletailServices

struct UserConfiguration: Sendable {
  private(set) var options = UserOptions()
  private(set) var warnings: [FlagValues.Warning] = []
  /// The common name of a client certificate is used as the user name. On a replica it never is.
  let usesCertificates: Bool
  /// The path of the private key that signs JWTs.
  private(set) var privateKeyPath: String?

  init(_ flags: FlagValues) throws(FlagError) {
    usesCertificates = flags.isOn("client-cert-auth") && !flags.isSet("replica-of")
    let ttl = try flags.integer("auth-token-ttl", in: 0...Int(Int32.max)) ?? 0
    if ttl > 0 { options.tokenTTL = ttl }
    let cost = try flags.integer("bcrypt-cost", in: 0...1_000) ?? UserOptions.standardCost
    if UserOptions.costs.contains(cost) {
      options.bcryptCost = cost
    } else {
      warnings.append(
        FlagValues.Warning(
          message: "use default bcrypt cost instead of the invalid given cost", name: "--bcrypt-cost",
          why: "\(cost) is not between \(UserOptions.costs.lowerBound) and \(UserOptions.costs.upperBound)"))
    }
    options.passwordBytesMin = try flags.integer("auth-min-password-length", in: 0...72) ?? 0
    options.tokens = try tokens(flags["auth-token"] ?? "simple")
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
    guard let file = fopen(path, "r") else {
      throw FlagError(description: "--auth-token: \(path): \(String(cString: strerror(errno)))")
    }
    defer { fclose(file) }
    var bytes = [UInt8](repeating: 0, count: 64 << 10)
    let count = fread(&bytes, 1, bytes.count, file)
    return Array(bytes[..<count])
  }
}
