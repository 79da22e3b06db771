// role add, delete, get, list, grant-permission, revoke-permission.

import NeedletailClient
import NeedletailMessages

extension Command {
  static let roleAdd = Command(
    words: ["role", "add"], usage: "ROLE", summary: "Adds a new role"
  ) { line throws(Failure) in
    let role = try line.name("role add command requires role name as its argument")
    try AccessCommand.change(line, .roleAdd, AuthNameRequest(role), "Role \(role) created")
  }

  static let roleDelete = Command(
    words: ["role", "delete"], usage: "ROLE", summary: "Deletes a role"
  ) { line throws(Failure) in
    let role = try line.name("role delete command requires role name as its argument")
    try AccessCommand.change(line, .roleDelete, AuthNameRequest(role), "Role \(role) deleted")
  }

  static let roleGet = Command(
    words: ["role", "get"], usage: "ROLE", summary: "Gets detailed information of a role"
  ) { line throws(Failure) in try RoleCommand.get(line) }

  static let roleList = Command(
    words: ["role", "list"], usage: "", summary: "Lists all roles"
  ) { line throws(Failure) in try AccessCommand.list(line, .roleList) }

  static let roleGrantPermission = Command(
    words: ["role", "grant-permission"], usage: "ROLE read|write|readwrite KEY [END]",
    summary: "Grants a key to a role",
    details: "With END, the permission covers the range [KEY, END).",
    flags: [
      Flag(.prefix, "grant a prefix permission"),
      Flag(.fromKey, "grant a permission of keys that are greater than or equal to the given key using byte compare"),
    ]
  ) { line throws(Failure) in try RoleCommand.grant(line) }

  static let roleRevokePermission = Command(
    words: ["role", "revoke-permission"], usage: "ROLE KEY [END]", summary: "Revokes a key from a role",
    details: "Specify the key or range exactly as it was granted. Part of a range cannot be revoked.",
    flags: [
      Flag(.prefix, "revoke a prefix permission"),
      Flag(
        .fromKey, "revoke a permission of keys that are greater than or equal to the given key using byte compare"),
    ]
  ) { line throws(Failure) in try RoleCommand.revoke(line) }
}

enum RoleCommand {
  static func get(_ line: ParsedLine) throws(Failure) {
    let role = try line.name("role get command requires role name as its argument")
    let options = try GlobalOptions(line, protobuf: true)
    let output = try AccessOutput(options)
    let client = options.makeClient()
    let response: RoleGetResponse
    do { response = try client.role(role) } catch { throw .client(error) }
    if !options.printsProtobuf(of: client) { output.role(role, response) }
  }

  static func grant(_ line: ParsedLine) throws(Failure) {
    guard (3...4).contains(line.arguments.count) else {
      throw .arguments("role grant command requires role name, permission type, and key [endkey] as its argument")
    }
    var request = RoleGrantPermissionRequest()
    request.name = try PasswordInput.text(line.arguments[0])
    let (key, end) = try keys(line, line.arguments[2...])
    request.permission = Permission(try kind(line.arguments[1]), key: key, rangeEnd: end)
    try AccessCommand.change(line, .roleGrantPermission, request, "Role \(request.name) updated")
  }

  static func revoke(_ line: ParsedLine) throws(Failure) {
    guard (2...3).contains(line.arguments.count) else {
      throw .arguments("role revoke-permission command requires role name and key [endkey] as its argument")
    }
    let role = try PasswordInput.text(line.arguments[0])
    let (key, end) = try keys(line, line.arguments[1...])
    let (first, last) = (line.arguments[1], String(decoding: end, as: UTF8.self))
    let what = String(decoding: first, as: UTF8.self)
    let words = end.isEmpty ? "key \(what)" : end == [0] ? "range [\(what), <open ended>" : "range [\(what), \(last))"
    try AccessCommand.change(
      line, .roleRevokePermission, RoleRevokePermissionRequest(role: role, key: key, rangeEnd: end),
      "Permission of \(words) is revoked from role \(role)")
  }

  private static func kind(_ word: [UInt8]) throws(Failure) -> Permission.Kind {
    let text = String(decoding: word, as: UTF8.self)
    switch text.lowercased() {
    case "read": return .read
    case "write": return .write
    case "readwrite": return .readwrite
    default: throw .arguments("invalid permission type: \(text)")
    }
  }

  /// Returns a permission's key and range end. An empty key becomes a zero byte, the smallest valid key.
  private static func keys(
    _ line: ParsedLine, _ words: ArraySlice<[UInt8]>
  ) throws(Failure) -> (key: [UInt8], end: [UInt8]) {
    let (isPrefix, isFrom) = (line.isOn(.prefix), line.isOn(.fromKey))
    guard !isPrefix || !isFrom else { throw .arguments("--from-key and --prefix flags are mutually exclusive") }
    let key = words.first ?? []
    if words.count == 2, isPrefix || isFrom {
      throw .arguments("unexpected endkey argument with --\(isPrefix ? "prefix" : "from-key") flag")
    }
    let range: KeyRange =
      isPrefix ? .prefix(key) : isFrom ? .from(key) : .range(key, end: words.dropFirst().first ?? [])
    let bounds = range.bounds
    return (bounds.key.isEmpty ? [0] : bounds.key, bounds.rangeEnd)
  }
}
