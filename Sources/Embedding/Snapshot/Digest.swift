// SHA-256 through OpenSSL. The running state can be copied, because a stream that resumes at an earlier point needs the
// digest's state at that point.

import COpenSSL
import Glibc

/// A running digest. Not thread-safe.
package final class Digest {
  package static let size = 32
  private let context: OpaquePointer

  package init() throws(SnapshotError) {
    guard let context = EVP_MD_CTX_new() else { throw .library("OpenSSL: out of memory") }
    self.context = context
    guard EVP_DigestInit_ex(context, EVP_sha256(), nil) == 1 else { throw .library("OpenSSL: SHA-256 is unavailable") }
  }

  private init(copying other: Digest) throws(SnapshotError) {
    guard let context = EVP_MD_CTX_new() else { throw .library("OpenSSL: out of memory") }
    self.context = context
    guard EVP_MD_CTX_copy_ex(context, other.context) == 1 else { throw .library("OpenSSL: cannot copy a digest") }
  }

  deinit { EVP_MD_CTX_free(context) }

  package func copy() throws(SnapshotError) -> Digest { try Digest(copying: self) }

  package func update(_ bytes: UnsafeRawBufferPointer) throws(SnapshotError) {
    guard let start = bytes.baseAddress, bytes.count > 0 else { return }
    guard EVP_DigestUpdate(context, start, bytes.count) == 1 else { throw .library("OpenSSL: SHA-256 failed") }
  }

  package func update(_ bytes: [UInt8]) throws(SnapshotError) {
    try bytes.withBytes { (bytes) throws(SnapshotError) in try update(bytes) }
  }

  /// The digest of the bytes so far. More bytes may be added afterwards.
  package func value() throws(SnapshotError) -> [UInt8] {
    let last = try copy()
    var bytes = [UInt8](repeating: 0, count: Digest.size)
    guard EVP_DigestFinal_ex(last.context, &bytes, nil) == 1 else { throw .library("OpenSSL: SHA-256 failed") }
    return bytes
  }
}
