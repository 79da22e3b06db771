// auth enable, disable, status: controls authentication.

import NeedletailClient
import NeedletailMessages

extension Command {
  static let authEnable = Command(
    words: ["auth", "enable"], usage: "", summary: "Enables authentication",
    details: "The user root must exist. It is granted the role root if it does not have that role."
  ) { line throws(Failure) in try AuthCommand.enable(line) }

  static let authDisable = Command(
    words: ["auth", "disable"], usage: "", summary: "Disables authentication",
    details: "Users and roles are retained."
  ) { line throws(Failure) in try AuthCommand.disable(line) }

  static let authStatus = Command(
    words: ["auth", "status"], usage: "", summary: "Returns authentication status"
  ) { line throws(Failure) in try AuthCommand.status(line) }
}

enum AuthCommand {
  static func enable(_ line: ParsedLine) throws(Failure) {
    let client = try client(line, "enable").client
    do throws(ClientError) {
      do throws(ClientError) { _ = try client.changeUsers(.authEnable) } catch {
        guard error == .server(.noRootRole) else { throw error }
        do throws(ClientError) { _ = try client.changeUsers(.roleAdd, AuthNameRequest("root")) } catch {
          guard error == .server(.roleExists) else { throw error }
        }
        _ = try client.changeUsers(.userGrantRole, UserRoleRequest(user: "root", role: "root"))
        _ = try client.changeUsers(.authEnable)
      }
    } catch { throw .client(error) }
    StandardOutput.write("Authentication Enabled\n")
  }

  static func disable(_ line: ParsedLine) throws(Failure) {
    let client = try client(line, "disable").client
    do { _ = try client.changeUsers(.authDisable) } catch { throw .client(error) }
    StandardOutput.write("Authentication Disabled\n")
  }

  static func status(_ line: ParsedLine) throws(Failure) {
    let (client, options) = try client(line, "status")
    let output = try AccessOutput(options, hasFields: false)
    let response: AuthStatusResponse
    do { response = try client.authStatus() } catch { throw .client(error) }
    if !options.printsProtobuf(of: client) { output.status(response) }
  }

  private static func client(
    _ line: ParsedLine, _ name: String
  ) throws(Failure) -> (client: BlockingClient, options: GlobalOptions) {
    guard line.arguments.isEmpty else { throw .arguments("auth \(name) command does not accept any arguments") }
    let options = try GlobalOptions(line, protobuf: true)
    return (options.makeClient(), options)
  }
}
