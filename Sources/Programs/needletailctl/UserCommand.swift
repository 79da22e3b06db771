// user add, delete, get, list, passwd, grant-role, revoke-role.

import NeedletailClient
import NeedletailMessages

extension Command {
  private static let interactive = Flag(
    .interactive, "prompt for the password; if false, read one line of standard input (default: true)")

  static let userAdd = Command(
    words: ["user", "add"], usage: "NAME[:PASSWORD]", summary: "Adds a new user",
    details: "Prompts for the password if none is given.",
    flags: [
      interactive, Flag(.newUserPassword, value: "PASSWORD", "password of the new user; NAME is then only the name"),
      Flag(.noPassword, "create a user that authenticates only by the common name of a client certificate"),
    ]
  ) { line throws(Failure) in try UserCommand.add(line) }

  static let userDelete = Command(
    words: ["user", "delete"], usage: "NAME", summary: "Deletes a user"
  ) { line throws(Failure) in
    let name = try line.name("user delete command requires user name as its argument")
    try AccessCommand.change(line, .userDelete, AuthNameRequest(name), "User \(name) deleted")
  }

  static let userGet = Command(
    words: ["user", "get"], usage: "NAME", summary: "Gets detailed information of a user",
    flags: [Flag(.detail, "show permissions of roles granted to the user")]
  ) { line throws(Failure) in try UserCommand.get(line) }

  static let userList = Command(
    words: ["user", "list"], usage: "", summary: "Lists all users"
  ) { line throws(Failure) in try AccessCommand.list(line, .userList) }

  static let userPasswd = Command(
    words: ["user", "passwd"], usage: "NAME", summary: "Changes password of user", flags: [interactive]
  ) { line throws(Failure) in try UserCommand.changePassword(line) }

  static let userGrantRole = Command(
    words: ["user", "grant-role"], usage: "NAME ROLE", summary: "Grants a role to a user"
  ) { line throws(Failure) in
    let (user, role) = try line.userAndRole("user grant command requires user name and role name as its argument")
    try AccessCommand.change(
      line, .userGrantRole, UserRoleRequest(user: user, role: role), "Role \(role) is granted to user \(user)")
  }

  static let userRevokeRole = Command(
    words: ["user", "revoke-role"], usage: "NAME ROLE", summary: "Revokes a role from a user"
  ) { line throws(Failure) in
    let (user, role) = try line.userAndRole("user revoke-role requires user name and role name as its argument")
    try AccessCommand.change(
      line, .userRevokeRole, UserRoleRequest(user: user, role: role), "Role \(role) is revoked from user \(user)")
  }
}

enum UserCommand {
  static func add(_ line: ParsedLine) throws(Failure) {
    var request = UserAddRequest()
    request.name = try line.name("user add command requires user name as its argument")
    if line.isOn(.noPassword) {
      request.options = UserAddOptions(noPassword: true)
    } else if let password = line.bytes(.newUserPassword), !password.isEmpty {
      request.password = try PasswordInput.text(password)
    } else {
      let (name, password) = Caller.split(request.name)
      guard !name.isEmpty else { throw .arguments("empty user name is not allowed") }
      request.name = name
      if let password { request.password = password } else { request.password = try newPassword(line, name) }
    }
    try AccessCommand.change(line, .userAdd, request, "User \(request.name) created")
  }

  static func changePassword(_ line: ParsedLine) throws(Failure) {
    var request = UserChangePasswordRequest()
    request.name = try line.name("user passwd command requires user name as its argument")
    request.password = try newPassword(line, request.name)
    try AccessCommand.change(line, .userChangePassword, request, "Password updated")
  }

  private static func newPassword(_ line: ParsedLine, _ user: String) throws(Failure) -> String {
    try PasswordInput.promptForNew(of: user, isInteractive: line.text(.interactive) != "false")
  }

  static func get(_ line: ParsedLine) throws(Failure) {
    let name = try line.name("user get command requires user name as its argument")
    let isDetailed = line.isOn(.detail)
    let options = try GlobalOptions(line, protobuf: true)
    let output = try AccessOutput(options, hasFields: isDetailed)
    let client = options.makeClient()
    do throws(ClientError) {
      let user = try client.userNames(.userGet, of: name)
      guard isDetailed else { return options.printsProtobuf(of: client) ? () : output.user(name, user) }
      StandardOutput.write("User: \(name)\n")
      for role in user.names {
        StandardOutput.write("\n")
        let response = try client.role(role)
        if !options.printsProtobuf(of: client) { output.role(role, response) }
      }
    } catch { throw .client(error) }
  }
}

extension ParsedLine {
  /// Returns the only argument, or fails with `usage`.
  func name(_ usage: String) throws(Failure) -> String {
    guard let name = arguments.first, arguments.count == 1 else { throw .arguments(usage) }
    return try PasswordInput.text(name)
  }

  fileprivate func userAndRole(_ usage: String) throws(Failure) -> (user: String, role: String) {
    guard arguments.count == 2 else { throw .arguments(usage) }
    return (try PasswordInput.text(arguments[0]), try PasswordInput.text(arguments[1]))
  }
}
