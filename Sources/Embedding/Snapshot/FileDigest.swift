// The SHA-256 digest at the end of a file. Both Needletail's snapshots and those sent over etcd's protocol have one.
import Glibc

package struct FileDigest: Equatable {
  /// The file's last 32 bytes.
  package let expected: [UInt8]
  /// The digest computed over all preceding bytes.
  package let found: [UInt8]

  /// Uses etcdctl's wording, which scripts match.
  package var difference: String { "expected sha256 \(hex(expected)), got \(hex(found))" }

  private func hex(_ bytes: [UInt8]) -> String {
    bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
  }

  /// Reads the whole file. Returns nil if it is shorter than a digest.
  package init?(_ path: String) throws(SnapshotError) {
    let descriptor = open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { throw .io(operation: "open", path: path, errno: errno) }
    defer { close(descriptor) }
    let digest = try Digest()
    var buffer = [UInt8](repeating: 0, count: 1 << 20)
    // Hold back the last bytes read, because they may be the digest.
    var end: [UInt8] = []
    while true {
      let count = read(descriptor, &buffer, buffer.count)
      if count < 0, errno == EINTR { continue }
      guard count >= 0 else { throw .io(operation: "read", path: path, errno: errno) }
      if count == 0 { break }
      end.append(contentsOf: buffer[..<count])
      let certain = max(0, end.count - Digest.size)
      try end.withBytes { (bytes) throws(SnapshotError) in
        try digest.update(UnsafeRawBufferPointer(rebasing: bytes[..<certain]))
      }
      end.removeFirst(certain)
    }
    guard end.count == Digest.size else { return nil }
    expected = end
    found = try digest.value()
  }
}
