// Overwrites passwords and tokens on the command line right after parsing, because any local user can read it with
// `ps`.

import CArguments

enum Secrets {
  /// The flags whose value is a secret, and the user flags, whose value may have a password after a colon.
  private static let flags: [FlagName] = [.password, .authJWTToken, .newUserPassword, .destPassword]
  private static let users: [FlagName] = [.user, .destUser]

  static func hide(_ line: ParsedLine, of command: Command) {
    var secrets = flags.compactMap(line.bytes) + users.compactMap(line.bytes).map(password)
    if command.name == "user add", let name = line.arguments.first { secrets.append(password(name)) }
    for secret in secrets where !secret.isEmpty { hide(secret) }
  }

  /// The bytes after the first colon.
  private static func password(_ user: [UInt8]) -> [UInt8] {
    user.firstIndex(of: UInt8(ascii: ":")).map { Array(user[($0 + 1)...]) } ?? []
  }

  /// Overwrites `secret` wherever it is a whole argument, or the suffix of one after `=` or `:`. Unrelated matches are
  /// overwritten too, which is harmless because all arguments have been copied.
  private static func hide(_ secret: [UInt8]) {
    for (at, word) in Program.arguments().enumerated() where word.suffix(secret.count).elementsEqual(secret) {
      let start = word.count - secret.count
      guard start == 0 || word[start - 1] == UInt8(ascii: "=") || word[start - 1] == UInt8(ascii: ":") else { continue }
      nt_hide_argument(Int32(at + 1), Int32(start))
    }
  }
}
