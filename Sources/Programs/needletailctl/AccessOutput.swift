// The output of the user and role commands, byte for byte as in etcdctl.

import NeedletailClient
import NeedletailMessages

/// Code shared by the user and role commands.
enum AccessCommand {
  /// Sends a change request. Prints `done` or the response, depending on the output format.
  static func change(
    _ line: ParsedLine, _ method: Method, _ request: some ProtoEncodable, _ done: String
  ) throws(Failure) {
    let options = try GlobalOptions(line, protobuf: true)
    let output = try AccessOutput(options)
    let client = options.makeClient()
    let response: HeaderResponse
    do { response = try client.changeUsers(method, request) } catch { throw .client(error) }
    if !options.printsProtobuf(of: client) { output.changed(response, done) }
  }

  static func list(_ line: ParsedLine, _ method: Method) throws(Failure) {
    let listsRoles = method == .roleList
    guard line.arguments.isEmpty else {
      throw .arguments("\(listsRoles ? "role" : "user") list command requires no arguments")
    }
    let options = try GlobalOptions(line, protobuf: true)
    let output = try AccessOutput(options, hasFields: listsRoles)
    let client = options.makeClient()
    let response: AuthNamesResponse
    do { response = try client.userNames(method) } catch { throw .client(error) }
    if !options.printsProtobuf(of: client) { output.names(response, listsRoles ? "roles" : "users") }
  }
}

struct AccessOutput {
  let format: OutputFormat

  /// Rejects an unsupported format before anything is changed. `hasFields`: whether etcdctl supports the fields format
  /// for this response.
  init(_ options: GlobalOptions, hasFields: Bool = true) throws(Failure) {
    format = options.format
    if format == .table { throw KeyValueOutput.noTable }
    if format == .fields, !hasFields { throw .feature("fields not supported as output format") }
  }

  func changed(_ response: HeaderResponse, _ done: String) {
    let header = response.header ?? ResponseHeader()
    switch format {
    case .json: json(header) { _, _ in }
    case .fields: FieldLines.header(header)
    default: StandardOutput.write(done + "\n")
    }
  }

  func status(_ response: AuthStatusResponse) {
    guard format == .json else {
      return StandardOutput.write(
        "Authentication Status: \(response.enabled)\nAuthRevision: \(response.authRevision)\n")
    }
    json(response.header) { object, out in
      object.boolean("enabled", response.enabled, &out)
      object.number("authRevision", response.authRevision, &out)
    }
  }

  func names(_ response: AuthNamesResponse, _ member: StaticString) {
    switch format {
    case .json: json(response.header) { AccessOutput.strings(member, response.names, &$0, &$1) }
    case .fields:
      FieldLines.header(response.header)
      StandardOutput.write { out in
        out.append("\"Roles\" :")
        for name in response.names {
          out.append(" ")
          out.appendQuoted(Array(name.utf8))
        }
        out.append("\n")
      }
    default: for name in response.names { StandardOutput.write(name + "\n") }
    }
  }

  func user(_ name: String, _ response: AuthNamesResponse) {
    guard format == .json else {
      return StandardOutput.write("User: \(name)\nRoles:\(response.names.map { " " + $0 }.joined())\n")
    }
    json(response.header) { AccessOutput.strings("roles", response.names, &$0, &$1) }
  }

  func role(_ name: String, _ response: RoleGetResponse) {
    switch format {
    case .json:
      json(response.header) { object, out in
        guard !response.permissions.isEmpty else { return }
        object.member("perm", &out) { JSONText.array(response.permissions, &$0, AccessOutput.json) }
      }
    case .fields:
      FieldLines.header(response.header)
      for permission in response.permissions { AccessOutput.fields(permission) }
    default:
      StandardOutput.write("Role \(name)\nKV Read:\n")
      for permission in response.permissions where permission.kind != .write { AccessOutput.simple(permission) }
      StandardOutput.write("KV Write:\n")
      for permission in response.permissions where permission.kind != .read { AccessOutput.simple(permission) }
    }
  }

  // MARK: Permissions

  /// Prints a permission, such as `[a, b) (prefix a)`. A prefix is inferred from the range, because the server does not
  /// record how it was granted.
  private static func simple(_ permission: Permission) {
    let (key, end) = (permission.key, permission.rangeEnd)
    StandardOutput.write { out in
      out.append(end.isEmpty ? "\t" : "\t[")
      key.withUnsafeBytes { out.append($0) }
      if end == [0] {
        out.append(", <open ended>")
      } else if !end.isEmpty {
        out.append(", ")
        end.withUnsafeBytes { out.append($0) }
        out.append(")")
      }
      if !end.isEmpty, KeyRange.prefix(key).bounds.rangeEnd == end {
        out.append(" (prefix ")
        key.withUnsafeBytes { out.append($0) }
        out.append(")")
      }
      out.append("\n")
    }
  }

  private static func fields(_ permission: Permission) {
    StandardOutput.write { out in
      // Two spaces, as in etcdctl.
      out.append("\"PermType\" :  \("\(permission.kind)".uppercased())\n\"Key\" : ")
      out.appendQuoted(permission.key)
      out.append("\n\"RangeEnd\" : ")
      out.appendQuoted(permission.rangeEnd)
      out.append("\n")
    }
  }

  private static func json(_ permission: Permission, _ out: inout OutBuffer) {
    var object = JSONObject()
    object.number("permType", permission.kind.rawValue, &out)
    object.bytes("key", permission.key, &out)
    object.bytes("range_end", permission.rangeEnd, &out)
    object.close(&out)
  }

  // MARK: JSON

  private func json(_ header: ResponseHeader, _ members: (inout JSONObject, inout OutBuffer) -> Void) {
    StandardOutput.writeLine { out in
      var object = JSONObject()
      object.member("header", &out) { JSONMessages.header(header, &$0) }
      members(&object, &out)
      object.close(&out)
    }
  }

  private static func strings(
    _ member: StaticString, _ names: [String], _ object: inout JSONObject, _ out: inout OutBuffer
  ) {
    guard !names.isEmpty else { return }
    object.member(member, &out) { out in
      JSONText.array(names, &out) { $1.appendJSONString($0) }
    }
  }
}
