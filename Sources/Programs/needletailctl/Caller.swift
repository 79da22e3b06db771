// The client's credentials, from etcdctl's flags.

import NeedletailClient

enum Caller {
  /// Nil if no credentials are given.
  static func identity(_ line: ParsedLine) throws(Failure) -> ClientIdentity? {
    let token = try PasswordInput.text(line.bytes(.authJWTToken) ?? [])
    guard !token.isEmpty else { return try identity(line, user: .user, password: .password) }
    guard (line.bytes(.user) ?? []).isEmpty else {
      throw .arguments("--auth-jwt-token and --user cannot be set at the same time, choose one")
    }
    return ClientIdentity(Credentials(token: token))
  }

  /// Reads credentials from the flags named `user` and `password`. Prompts if a user is given without a password.
  static func identity(_ line: ParsedLine, user: FlagName, password: FlagName) throws(Failure) -> ClientIdentity? {
    let given = try PasswordInput.text(line.bytes(user) ?? [])
    if let password = line.bytes(password), !password.isEmpty {
      return try make(given) { () throws(Failure) in try PasswordInput.text(password) }
    }
    let (name, word) = split(given)
    return try make(name) { () throws(Failure) in
      if let word { return word }
      return try PasswordInput.ask("Password: ")
    }
  }

  /// Splits `name:password`. The password is nil if there is no colon.
  static func split(_ text: String) -> (name: String, password: String?) {
    guard let colon = text.firstIndex(of: ":") else { return (text, nil) }
    return (String(text[..<colon]), String(text[text.index(after: colon)...]))
  }

  private static func make(
    _ name: String, _ password: () throws(Failure) -> String
  ) throws(Failure) -> ClientIdentity? {
    name.isEmpty ? nil : ClientIdentity(Credentials(user: name, password: try password()))
  }
}
