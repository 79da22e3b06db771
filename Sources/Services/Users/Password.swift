// Passwords, as bcrypt hashes by libxcrypt: what etcd stores, so that either can read the other's.
//
// They are hashed as "2b", and stored as "2a", which is what Go writes for the same: of "2a" libxcrypt makes another hash for some
// passwords beyond ASCII.
import CXCrypt
import Glibc
import NeedletailMessages

enum Password {
  /// bcrypt reads no further.
  private static let bytesMax = 72
  private static let variant = 2

  /// The text that is stored.
  static func hash(_ password: String, cost: Int) throws(StatusError) -> String {
    guard !password.utf8.contains(0) else {
      throw StatusError(.invalidArgument, "needletail: the password contains a zero byte")
    }
    guard password.utf8.count <= bytesMax else {
      throw StatusError(.unknown, "bcrypt: password length exceeds 72 bytes")
    }
    var salt = [CChar](repeating: 0, count: 16)
    var setting = [CChar](repeating: 0, count: 64)
    guard getrandom(&salt, salt.count, 0) == salt.count,
      crypt_gensalt_rn("$2b$", UInt(cost), &salt, Int32(salt.count), &setting, Int32(setting.count)) != nil,
      var hash = hash(password, setting: setting)
    else { throw StatusError(.internal, "needletail: the password can't be hashed") }
    hash[variant] = UInt8(ascii: "a")
    return String(decoding: hash, as: UTF8.self)
  }

  /// An empty password, or one that was never stored, matches nothing; that takes as long.
  static func matches(_ password: String, _ stored: [UInt8], cost: Int) -> Bool {
    var setting = stored
    // libxcrypt stops at a zero byte, and would take what stands before it for the password.
    let isReal = stored.count == 60 && stored.starts(with: "$2".utf8) && !password.isEmpty && !password.utf8.contains(0)
    if !isReal { setting = Array("$2b$\(cost < 10 ? "0" : "")\(cost)$CCCCCCCCCCCCCCCCCCCCC.".utf8) }
    setting[variant] = UInt8(ascii: "b")
    guard let hash = hash(password, setting: setting.map { CChar(bitPattern: $0) } + [0]), isReal else { return false }
    return zip(hash, setting).reduce(0) { $0 | ($1.0 ^ $1.1) } == 0 && hash.count == setting.count
  }

  private static func hash(_ password: String, setting: [CChar]) -> [UInt8]? {
    let room = UnsafeMutableRawPointer.allocate(byteCount: nt_crypt_room, alignment: 16)
    defer {
      nt_wipe(room, nt_crypt_room)
      room.deallocate()
    }
    memset(room, 0, nt_crypt_room)
    guard let text = crypt_rn(password, setting, room, Int32(nt_crypt_room)) else { return nil }
    let hash = Array(UnsafeBufferPointer(start: text, count: strlen(text))).map { UInt8(bitPattern: $0) }
    return hash.count == 60 ? hash : nil
  }
}
