// del: deletes a key or a range of keys.

import Glibc
import NeedletailClient

extension Command {
  static let del = Command(
    words: ["del"], usage: "KEY [END]", summary: "Removes the specified key or range of keys [KEY, END)",
    details: "Prints the number of deleted keys.",
    flags: [
      Flag(.prefix, "delete keys with matching prefix"),
      Flag(.fromKey, "delete keys that are greater than or equal to the given key using byte compare"),
      Flag(.range, "delete [KEY, END) without the warning and the delay that a terminal gets"),
      Flag(.prevKV, "return deleted key-value pairs"),
    ]
  ) { line throws(Failure) in try DelCommand.run(line) }
}

enum DelCommand {
  static func run(_ line: ParsedLine) throws(Failure) {
    let options = try GlobalOptions(line, protobuf: true)
    if options.format == .table { throw KeyValueOutput.noTable }
    let request = try request(line)
    if line.arguments.count == 2, !line.isOn(.range) { warnOfRange() }
    let response: DeleteRangeResponse
    let client = options.makeClient()
    do { response = try client.deleteRange(request) } catch { throw .client(error) }
    if options.printsProtobuf(of: client) { return }
    try KeyValueOutput(format: options.format, hex: options.hex).deleteRange(response)
  }

  /// An unquoted space in a key turns it into a range, so a person gets time to interrupt. Scripts are not delayed.
  private static func warnOfRange() {
    guard StandardError.isTerminal else { return }
    StandardError.write("Warning: deleting a range of keys in 2 seconds. Press Ctrl-C to cancel; --range skips this.\n")
    sleep(2)
  }

  static func request(_ line: ParsedLine) throws(Failure) -> DeleteRangeRequest {
    var request = DeleteRangeRequest(try line.keyRange("del"))
    request.prevKV = line.isOn(.prevKV)
    return request
  }
}
