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
  private static let shapes = MessageTable(
    """
    Head: string alg 1
    Claims: string username 1, uint64 revision 2
    """)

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
    var text = OutBuffer()
    defer { text.free() }
    text.append("{\"exp\":\(wallSeconds() + ttl_s),\"revision\":\(revision),\"username\":")
    JSONText.append(name, to: &text)
    text.append("}")
    let head = Array("{\"alg\":\"\(method)\",\"typ\":\"JWT\"}".utf8)
    guard let token = signed(head: head, claims: Array(text.bytes)) else {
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
    let fields = JWTKeys.fields(head, "Head") + JWTKeys.fields(body, "Claims").map { ($0.0 + 10, $0.1, $0.2) }
    func text(_ number: Int) -> [UInt8]? { fields.last { $0.0 == number }?.2 }
    func value(_ number: Int) -> UInt64? { fields.last { $0.0 == number }?.1 }
    guard text(1) == Array(method.utf8), let name = text(11), let revision = value(12), revision > 0 else { return nil }
    guard let left_s = JWTDates(body)?.secondsLeft(at: wallSeconds()) else { return nil }
    return TokenSession(
      Caller(.jwt, name, revision: revision), until_ns: monotonicNanoseconds() + left_s * 1_000_000_000)
  }

  private func isValidSignature(_ signature: [UInt8], of signed: [UInt8]) -> Bool {
    if kind == .secret {
      guard let own = self.signature(of: signed), own.count == signature.count else { return false }
      return zip(own, signature).reduce(0) { $0 | ($1.0 ^ $1.1) } == 0
    }
    guard let key = publicKey ?? privateKey else { return false }
    return nt_verify(key, digest, kind == .pss ? 1 : 0, signed, signed.count, signature, signature.count) == 1
  }

  /// Parses a JSON object as the message type `shape`. Returns each field's number, integer value and text.
  private static func fields(_ json: [UInt8], _ shape: String) -> [(Int, UInt64, [UInt8])] {
    guard let shape = shapes.message(shape) else { return [] }
    var out = OutBuffer()
    defer { out.free() }
    let outcome = json.withUnsafeBytes { try? JSONToProto.convert($0, shape, shapes, into: &out) }
    guard case .message(let end)? = outcome, end == json.count else { return [] }
    var fields: [(Int, UInt64, [UInt8])] = []
    var reader = ProtoReader(out.bytes)
    while let tag = try? reader.nextTag() {
      if tag.wireType == .bytes {
        guard let text = try? reader.bytes(tag) else { return [] }
        fields.append((tag.field, 0, Array(text)))
      } else {
        guard let value = try? reader.uint64(tag) else { return [] }
        fields.append((tag.field, value, []))
      }
    }
    return fields
  }

  // MARK: base64url, without padding

  private static let digits = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_".utf8)

  private static func encoded(_ bytes: [UInt8]) -> [UInt8] {
    var text: [UInt8] = []
    for start in stride(from: 0, to: bytes.count, by: 3) {
      let part = bytes[start..<min(start + 3, bytes.count)]
      let bits = part.reduce(0) { $0 << 8 | UInt32($1) } << UInt32(8 * (3 - part.count))
      for i in 0...part.count { text.append(digits[Int(bits >> UInt32(18 - 6 * i) & 63)]) }
    }
    return text
  }

  /// Nil for any text that `encoded` cannot produce.
  private static func decoded(_ text: some Collection<UInt8>) -> [UInt8]? {
    var (bytes, bits, count): ([UInt8], UInt32, Int) = ([], 0, 0)
    for letter in text {
      guard let value = digits.firstIndex(of: letter) else { return nil }
      bits = bits << 6 | UInt32(value)
      count += 6
      if count >= 8 {
        count -= 8
        bytes.append(UInt8(truncatingIfNeeded: bits >> UInt32(count)))
      }
    }
    guard count < 6, bits & (1 << UInt32(count) - 1) == 0 else { return nil }
    return bytes
  }
}
