// The origin file: "NTORIGN1", the hash of `PeerHello.origin`, and its complement, little-endian.
//
// The file only enables a check. If it is missing, corrupt or cannot be written, the origin is unknown, which no peer
// rejects.
import Glibc

extension DataDirectory {
  private static var originMagic: UInt64 { 0x314E_4749_524F_544E }

  private var originPath: String { path + "/member/origin" }

  package var origin: UInt64? {
    let descriptor = open(originPath, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return nil }
    defer { Glibc.close(descriptor) }
    var words = [UInt64](repeating: 0, count: 3)
    guard read(descriptor, &words, 24) == 24, words[0] == Self.originMagic.littleEndian, words[1] == ~words[2] else {
      return nil
    }
    return UInt64(littleEndian: words[1])
  }

  /// The directory entry becomes durable with the identity file's next change.
  package func store(origin: UInt64) {
    let descriptor = open(originPath, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { return }
    defer { Glibc.close(descriptor) }
    if write(descriptor, [Self.originMagic, origin, ~origin].map(\.littleEndian), 24) == 24 { fsync(descriptor) }
  }
}
