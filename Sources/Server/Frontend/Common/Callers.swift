// A reactor's cache of authenticated callers. Most calls reuse a recently seen token.
import Glibc
import NeedletailMember
import NeedletailServices
import NeedletailTransport

/// The identity and permissions of a token or a certificate name, for one version of the user table.
final class Pass {
  fileprivate let proof: [UInt8]
  /// Nil for a certificate.
  fileprivate let session: TokenSession?
  fileprivate let version: UInt64
  let standing: CallerPermissions
  let userHash: Int
  /// Nil if reads need the full authorization check, as when the token predates the user table.
  private let rights: KeyPermissions?
  /// Until this time the token is accepted without consulting `session`. All reactors share the session, and each use
  /// would write its reference count.
  private var validUntil_ns: UInt64 = 0

  fileprivate init(_ proof: [UInt8], _ session: TokenSession?, _ standing: CallerPermissions, version: UInt64) {
    self.proof = proof
    self.session = session
    self.standing = standing
    userHash = standing.caller.name.hashValue
    self.version = version
    rights = standing.isOld ? nil : standing.rights
  }

  @inline(__always)
  func mayRead(_ request: RangeRequestView) -> Bool {
    guard let rights else { return false }
    return rights.isRoot || rights.reads.contains(request.key, request.rangeEnd)
  }

  /// Leaves the user's name in the connection, for the log.
  @inline(__always)
  func note(in connection: ConnectionPointer) {
    if _slowPath(connection.pointee.client.userHash != userHash) { copyName(to: connection) }
  }

  @inline(never)
  private func copyName(to connection: ConnectionPointer) {
    standing.caller.name.withUnsafeBytes { connection.pointee.noteUser(Excerpt($0), hash: userHash) }
  }

  @inline(__always)
  fileprivate func use(now_ns: UInt64) -> Bool { _fastPath(now_ns < validUntil_ns) || useSession(now_ns: now_ns) }

  @inline(never)
  private func useSession(now_ns: UInt64) -> Bool {
    guard let session, session.use(now_ns: now_ns) else { return false }
    validUntil_ns = min(session.end_ns, now_ns + 50_000_000)
    return true
  }

  @inline(__always)
  fileprivate func isOf(_ token: UnsafeRawBufferPointer) -> Bool {
    guard proof.count == token.count, let start = token.baseAddress else { return false }
    return proof.withUnsafeBytes { $0.baseAddress.map { memcmp($0, start, token.count) == 0 } ?? false }
  }
}

struct Callers {
  /// A direct-mapped cache, indexed by a hash of the token's last bytes. These are random in both kinds of token.
  private var known = [Pass?](repeating: nil, count: 256)
  /// A second level with the same key, so that tokens that collide in `known` are not verified on every alternation.
  private var verified: [UInt64: Pass] = [:]
  private var certificates: [[UInt8]: Pass] = [:]
  private var rights = PermissionCache(UserTable())
  private var version: UInt64 = 0
  private static let certificatesMax = 1_024
  private static let tokensMax = 8_192
  private var invalidTokens = InvalidTokenLimiter()

  /// Reloads the user table if it has changed. Call after pinning the snapshot.
  @inline(__always)
  mutating func refresh(_ server: KVServer) {
    let now = server.status.users.version.load(ordering: .acquiring)
    if _slowPath(now != version) { take(from: server, now) }
  }

  @inline(never)
  private mutating func take(from server: KVServer, _ version: UInt64) {
    rights = PermissionCache(server.status.users.table)
    self.version = version
    certificates = [:]
  }

  /// The token may have the prefix "Bearer ".
  @inline(__always)
  mutating func pass(
    _ token: UnsafeRawBufferPointer, from source: UInt64, _ server: KVServer, now_ns: UInt64
  ) throws(StatusError) -> Pass {
    let bare = _slowPath(token.count > 7 && token[6] == 0x20) ? Callers.bare(token) : token
    let place = Callers.place(of: bare)
    if let pass = known[place], pass.version == version, pass.isOf(bare), pass.use(now_ns: now_ns) {
      return pass
    }
    let pass = try find(bare, source, server, now_ns: now_ns)
    known[place] = pass
    return pass
  }

  private static func bare(_ token: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
    let isBearer = zip(token, "bearer ".utf8).allSatisfy { $0 | 0x20 == $1 }
    return isBearer ? UnsafeRawBufferPointer(rebasing: token[7...]) : token
  }

  @inline(never)
  private mutating func find(
    _ token: UnsafeRawBufferPointer, _ source: UInt64, _ server: KVServer, now_ns: UInt64
  ) throws(StatusError) -> Pass {
    if let pass = verified[Callers.tail(of: token)], pass.isOf(token), let session = pass.session {
      guard session.use(now_ns: now_ns) else { throw StatusError.invalidAuthToken }
      return pass.version == version ? pass : try remember(token, session)
    }
    guard invalidTokens.admits(source, allowance: server.invalidTokensMax, now_ns: now_ns) else {
      throw StatusError.tooManyRequests
    }
    guard let session = server.session(token), session.use(now_ns: now_ns), let pass = try? remember(token, session)
    else {
      invalidTokens.count(source)
      throw StatusError.invalidAuthToken
    }
    return pass
  }

  private mutating func remember(_ token: UnsafeRawBufferPointer, _ session: TokenSession) throws(StatusError) -> Pass {
    let pass = Pass(Array(token), session, try rights.standing(of: session.caller), version: version)
    // Empty a full cache. Most of its tokens have expired by then, and the others are verified again at their next use.
    if verified.count >= Callers.tokensMax { verified = [:] }
    verified[Callers.tail(of: token)] = pass
    return pass
  }

  @inline(__always)
  private static func tail(of token: UnsafeRawBufferPointer) -> UInt64 {
    token.count >= 8 ? token.loadUnaligned(fromByteOffset: token.count &- 8, as: UInt64.self) : 0
  }

  @inline(__always)
  private static func place(of token: UnsafeRawBufferPointer) -> Int {
    Int(truncatingIfNeeded: (tail(of: token) &* 0x9e37_79b9_7f4a_7c15) &>> 56)
  }

  /// The pass for a certificate's common name. The caller gets the user table's current revision, because a
  /// certificate, unlike a token, cannot be outdated by a change of users.
  mutating func pass(certificate name: [UInt8]) throws(StatusError) -> Pass {
    if let known = certificates[name] { return known }
    let caller = Caller(.certificate, name, revision: rights.table.revision)
    let pass = Pass(name, nil, try rights.standing(of: caller), version: version)
    if certificates.count < Callers.certificatesMax { certificates[name] = pass }
    return pass
  }
}
