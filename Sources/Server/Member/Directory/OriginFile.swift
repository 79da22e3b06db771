// The origin file: "NTORIGN1", the hash of `PeerHello.origin`, and its complement, little-endian.
//
// The file only enables a check. If it is missing, corrupt or cannot be written, the origin is unknown, which no peer
// rejects.
import NeedletailSystem

extension DataDirectory {
  private static var originMagic: UInt64 { 0x314E_4749_524F_544E }

  private var originPath: String { path + "/member/origin" }

  package var origin: UInt64? {
    let words = (try? MemberFile(originPath).read(24))?.words ?? []
    return words.count == 3 && words[0] == Self.originMagic && words[1] == ~words[2] ? words[1] : nil
  }

  package func store(origin: UInt64) {
    try? MemberFile.replace(originPath, with: [UInt8](words: [Self.originMagic, origin, ~origin]))
  }
}
