// Self-contained tokens: JSON Web Tokens signed with the server's key. The claims and error texts match etcd's.
import COpenSSL
import Glibc
import NeedletailMember
import NeedletailMessages
import NeedletailSystem

/// Signs and verifies tokens. Sendable: OpenSSL's keys are thread-safe once created.
package final class JWTKeys: @unchecked Sendable {
  /// The first two letters of the signing method's name.
  private enum Kind: String {
    case rsa = "RS"
    case pss = "PS"
    case curve = "ES"
    case edwards = "Ed"
    case secret = "HS"
  }

  package struct Failure: Error, Equatable, CustomStringConvertible {
    package let description: String
  }

  private static let methods: Set = [
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA", "HS256", "HS384", "HS512",
  ]
  private static let tokenMax = 8_192

  private let method: String
  private let kind: Kind
  /// Nil if the key type determines the digest.
  private let digest: String?
  private let publicKey: OpaquePointer?
  private let privateKey: OpaquePointer?
  private let secret: [UInt8]
  private let ttl_s: Int

  /// The keys are the contents of PEM files. For the HS methods, `privateKey` is the shared secret.
  package init(method: String, publicKey: [UInt8]?, privateKey: [UInt8]?, ttl_s: Int) throws(Failure) {
    guard JWTKeys.methods.contains(method), let kind = Kind(rawValue: String(method.prefix(2))) else {
      throw Failure(description: "auth: invalid auth options")
    }
    self.method = method
    self.kind = kind
    self.ttl_s = ttl_s
    digest = kind == .edwards ? nil : "SHA" + method.dropFirst(2)
    secret = kind == .secret ? privateKey ?? [] : []
    let isSecret = kind == .secret
    self.privateKey = isSecret ? nil : privateKey.flatMap { nt_private_key($0, Int32(clamping: $0.count)) }
    self.publicKey = isSecret ? nil : publicKey.flatMap { nt_public_key($0, Int32(clamping: $0.count)) }
    if isSecret {
      guard !secret.isEmpty else { throw Failure(description: "auth: missing key data") }
      return
    }
    guard self.publicKey != nil || self.privateKey != nil else { throw Failure(description: "auth: missing key data") }
    guard publicKey == nil || self.publicKey != nil, privateKey == nil || self.privateKey != nil else {
      throw Failure(description: "auth: invalid auth options")
    }
    for case let key? in [self.publicKey, self.privateKey] where !fits(key) {
      throw Failure(description: "auth: invalid auth options")
    }
    if let one = self.publicKey, let other = self.privateKey, EVP_PKEY_eq(one, other) != 1 {
      throw Failure(description: "auth: public and private keys don't match")
    }
  }

  deinit {
    EVP_PKEY_free(publicKey)
    EVP_PKEY_free(privateKey)
  }

  private func fits(_ key: OpaquePointer) -> Bool {
    let (id, bits) = (EVP_PKEY_get_base_id(key), EVP_PKEY_get_bits(key))
    switch kind {
    case .rsa, .pss: return id == EVP_PKEY_RSA && bits >= 2_048
    case .edwards: return id == EVP_PKEY_ED25519
    case .curve: return id == EVP_PKEY_EC && bits == (method == "ES512" ? 521 : method == "ES384" ? 384 : 256)
    case .secret: return false
    }
  }

  // MARK: Signing

  func token(_ name: String, revision: UInt64) throws(StatusError) -> String {
    let claims = Array(building: { text in
      text.append("{\"exp\":\(wallSeconds() + ttl_s),\"revision\":\(revision),\"username\":")
      text.appendJSONString(name)
      text.append("}")
    })
    let head = Array("{\"alg\":\"\(method)\",\"typ\":\"JWT\"}".utf8)
    guard let token = signed(head: head, claims: claims) else {
      throw StatusError(.unknown, "auth: token signing attempted with verify-only key")
    }
    return String(decoding: token, as: UTF8.self)
  }

  /// Nil without a private key.
  func signed(head: [UInt8], claims: [UInt8]) -> [UInt8]? {
    let text = JWTKeys.encoded(head) + [UInt8(ascii: ".")] + JWTKeys.encoded(claims)
    return signature(of: text).map { text + [UInt8(ascii: ".")] + JWTKeys.encoded($0) }
  }

  private func signature(of signed: [UInt8]) -> [UInt8]? {
    var out = [UInt8](repeating: 0, count: 1_024)
    let count: Int
    if kind == .secret {
      count = Int(nt_hmac(digest ?? "", secret, Int32(clamping: secret.count), signed, signed.count, &out))
    } else {
      guard let privateKey else { return nil }
      count = nt_sign(privateKey, digest, kind == .pss ? 1 : 0, signed, signed.count, &out, out.count)
    }
    return count > 0 ? Array(out[..<count]) : nil
  }

  // MARK: Verification

  /// Nil if the token is invalid or expired.
  func session(_ token: UnsafeRawBufferPointer) -> TokenSession? {
    guard token.count <= JWTKeys.tokenMax else { return nil }
    let parts = token.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
    guard parts.count == 3, let head = JWTKeys.decoded(parts[0]), let body = JWTKeys.decoded(parts[1]),
      let signature = JWTKeys.decoded(parts[2]),
      isValidSignature(signature, of: Array(token[..<(parts[2].startIndex - 1)]))
    else { return nil }
    guard JWTFields(head)?.algorithm == method, let claims = JWTFields(body), let name = claims.username,
      let revision = claims.revision, revision > 0, let left_s = claims.secondsLeft(at: wallSeconds())
    else { return nil }
    return TokenSession(
      Caller(.jwt, Array(name.utf8), revision: revision), until_ns: monotonicNanoseconds() + left_s * 1_000_000_000)
  }

  private func isValidSignature(_ signature: [UInt8], of signed: [UInt8]) -> Bool {
    if kind == .secret {
      guard let own = self.signature(of: signed), own.count == signature.count else { return false }
      return zip(own, signature).reduce(0) { $0 | ($1.0 ^ $1.1) } == 0
    }
    guard let key = publicKey ?? privateKey else { return false }
    return nt_verify(key, digest, kind == .pss ? 1 : 0, signed, signed.count, signature, signature.count) == 1
  }

  // MARK: base64url, without padding

  private static func encoded(_ bytes: [UInt8]) -> [UInt8] {
    replacing("+/", with: "-_", in: Base64.encode(bytes).utf8.prefix { $0 != UInt8(ascii: "=") })
  }

  /// Nil for any text that `encoded` cannot produce.
  private static func decoded(_ text: some Collection<UInt8>) -> [UInt8]? {
    let bytes = Base64.decode(replacing("-_", with: "+/", in: text) + "===".utf8.prefix(-text.count & 3))
    return bytes.map(encoded)?.elementsEqual(text) == true ? bytes : nil
  }

  private static func replacing(_ old: StaticString, with new: StaticString, in text: some Sequence<UInt8>) -> [UInt8] {
    text.map { UnsafeRawBufferPointer(old).firstIndex(of: $0).map { new.utf8Start[$0] } ?? $0 }
  }
}
