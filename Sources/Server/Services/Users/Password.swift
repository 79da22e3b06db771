// Password hashing with libxcrypt's bcrypt. etcd stores the same format, so each can read the other's hashes.
//
// Passwords are hashed as variant "2b" and stored as "2a", which is Go's label for the same algorithm. libxcrypt's own
// "2a" gives a different hash for some non-ASCII passwords.
import CXCrypt
import Glibc
import NeedletailSystem
import NeedletailMessages

enum Password {
  /// bcrypt ignores any further bytes.
  private static let bytesMax = 72
  private static let variant = 2

  /// Returns the hash in its stored form.
  static func hash(_ password: PlainPassword, cost: Int) throws(StatusError) -> String {
    guard !password.hasZeroByte else {
      throw StatusError(.invalidArgument, "needletail: the password contains a zero byte")
    }
    guard password.count <= bytesMax else {
      throw StatusError(.unknown, "bcrypt: password length exceeds 72 bytes")
    }
    var salt = [CChar](repeating: 0, count: 16)
    var setting = [CChar](repeating: 0, count: 64)
    guard getrandom(&salt, salt.count, 0) == salt.count,
      crypt_gensalt_rn("$2b$", UInt(cost), &salt, Int32(salt.count), &setting, Int32(setting.count)) != nil,
      var hash = hash(password, setting: setting)
    else { throw StatusError(.internal, "needletail: failed to hash the password") }
    hash[variant] = UInt8(ascii: "a")
    return String(decoding: hash, as: UTF8.self)
  }

  /// Validates a hash that the client computed and returns its stored form. A hash that no password can match would
  /// lock the user out.
  static func hash(fromBase64 text: String) throws(StatusError) -> String {
    guard let decoded = Base64.decode(text.utf8), isBcrypt(decoded) else {
      throw StatusError(
        .invalidArgument,
        "needletail: invalid hashedPassword: expected the base64 encoding of a $2a$, $2b$ or $2y$ bcrypt hash")
    }
    return String(decoding: decoded, as: UTF8.self)
  }

  /// "$2a$", two digits of cost, "$", then 22 digits of salt and 31 of digest in bcrypt's own base64.
  private static func isBcrypt(_ hash: [UInt8]) -> Bool {
    let alphabet = Array("./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789".utf8)
    guard hash.count == 60, ["$2a$", "$2b$", "$2y$"].contains(where: { hash.starts(with: $0.utf8) }),
      hash[4] != UInt8(ascii: "+"), let cost = Int(String(decoding: hash[4..<6], as: UTF8.self)),
      UserOptions.costs.contains(cost), hash[6] == UInt8(ascii: "$")
    else { return false }
    let digits = hash[7...].compactMap(alphabet.firstIndex)
    // The last digits of salt and digest have unused bits. libxcrypt clears them, so a hash with one set never matches.
    return digits.count == 53 && digits[21] % 16 == 0 && digits[52] % 4 == 0
  }

  /// An empty password or a missing hash never matches, but takes the same time to check.
  static func matches(_ password: PlainPassword, _ stored: [UInt8], cost: Int) -> Bool {
    var setting = stored
    // libxcrypt stops at a zero byte, and would treat the bytes before it as the password.
    let isReal = stored.count == 60 && stored.starts(with: "$2".utf8) && !password.isEmpty && !password.hasZeroByte
    if !isReal { setting = Array("$2b$\(cost < 10 ? "0" : "")\(cost)$CCCCCCCCCCCCCCCCCCCCC.".utf8) }
    setting[variant] = UInt8(ascii: "b")
    guard let hash = hash(password, setting: setting.map { CChar(bitPattern: $0) } + [0]), isReal else { return false }
    return zip(hash, setting).reduce(0) { $0 | ($1.0 ^ $1.1) } == 0 && hash.count == setting.count
  }

  private static func hash(_ password: PlainPassword, setting: [CChar]) -> [UInt8]? {
    let room = UnsafeMutableRawPointer.allocate(byteCount: nt_crypt_room, alignment: 16)
    defer {
      nt_wipe(room, nt_crypt_room)
      room.deallocate()
    }
    memset(room, 0, nt_crypt_room)
    guard let text = password.withCString({ crypt_rn($0, setting, room, Int32(nt_crypt_room)) }) else { return nil }
    let hash = Array(UnsafeBufferPointer(start: text, count: strlen(text))).map { UInt8(bitPattern: $0) }
    return hash.count == 60 ? hash : nil
  }
}
