// The padding and digest that etcd's clients expect after a snapshot. They check the length, and some check the digest.

package enum SnapshotSeal {
  static var block: UInt64 { 512 }

  /// The number of zero bytes between a file of `fileBytes` and the seal's digest, to reach a multiple of `block`.
  package static func padding(_ fileBytes: UInt64) -> Int { Int((block - fileBytes % block) % block) }
}
