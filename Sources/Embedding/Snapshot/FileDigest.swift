// The SHA-256 digest at the end of a file. Both Needletail's snapshots and those sent over etcd's protocol have one.
import NeedletailSystem

package struct FileDigest: Equatable {
  /// The file's last 32 bytes.
  package let expected: [UInt8]
  /// The digest computed over all preceding bytes.
  package let found: [UInt8]

  /// Uses etcdctl's wording, which scripts match.
  package var difference: String {
    "expected sha256 \(Escapes.hex.text(of: expected)), got \(Escapes.hex.text(of: found))"
  }

  /// Reads the whole file. Returns nil if it is shorter than a digest.
  package init?(_ path: String) throws(SnapshotError) {
    let file = try File<SnapshotError>(path)
    let digest = try Digest()
    // Hold back the last bytes read, because they may be the digest.
    var end: [UInt8] = []
    while case let chunk = try file.readChunk(1 << 20), !chunk.isEmpty {
      end += chunk
      try digest.update(end.dropLast(Digest.size))
      end = end.suffix(Digest.size)
    }
    guard end.count == Digest.size else { return nil }
    expected = end
    found = try digest.value()
  }
}
