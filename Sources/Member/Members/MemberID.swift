// Ids by etcd's formula: whoever knows how a cluster was founded knows its ids, and members that were told the same come to the
// same.
import COpenSSL
import NeedletailMVCC

package enum MemberID {
  /// Of a member with these addresses. `salt`: the cluster's token, or when it was added, in seconds.
  package static func of(_ peerURLs: [String], salt: String) -> UInt64 {
    start(ofDigest: Array((peerURLs.sorted().joined() + salt).utf8))
  }

  /// Of a cluster that these members found.
  package static func ofCluster(_ members: [UInt64]) -> UInt64 {
    start(
      ofDigest: members.sorted().flatMap { id in (0..<8).map { UInt8(truncatingIfNeeded: id >> (56 - 8 * UInt64($0))) }
      })
  }

  /// The first eight bytes of the SHA-1. The values that Raft has another use for are nobody's.
  private static func start(ofDigest bytes: [UInt8]) -> UInt64 {
    var digest = [UInt8](repeating: 0, count: Int(EVP_MAX_MD_SIZE))
    var size: UInt32 = 0
    guard EVP_Digest(bytes, bytes.count, &digest, &size, EVP_sha1(), nil) == 1 else { return 1 }
    let id = digest[..<8].reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
    return min(max(id, 1), .max - 2)
  }
}
