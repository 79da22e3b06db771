// Computes IDs by etcd's formula. They depend only on the bootstrap flags, so members with the same flags agree on
// them.
import COpenSSL
import NeedletailMVCC

package enum MemberID {
  /// A member's ID. `salt` is the cluster token, or the time in seconds at which the member was added.
  package static func of(_ peerURLs: [String], salt: String) -> UInt64 {
    start(ofDigest: Array((peerURLs.sorted().joined() + salt).utf8))
  }

  /// The ID of a cluster with these initial members.
  package static func ofCluster(_ members: [UInt64]) -> UInt64 {
    start(
      ofDigest: members.sorted().flatMap { id in (0..<8).map { UInt8(truncatingIfNeeded: id >> (56 - 8 * UInt64($0))) }
      })
  }

  /// The first eight bytes of the SHA-1, clamped to exclude the IDs that Raft reserves.
  private static func start(ofDigest bytes: [UInt8]) -> UInt64 {
    var digest = [UInt8](repeating: 0, count: Int(EVP_MAX_MD_SIZE))
    var size: UInt32 = 0
    guard EVP_Digest(bytes, bytes.count, &digest, &size, EVP_sha1(), nil) == 1 else { return 1 }
    let id = digest[..<8].reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
    return min(max(id, 1), .max - 2)
  }
}
