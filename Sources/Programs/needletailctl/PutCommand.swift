// put: sets the value of a key.

import Glibc
import NeedletailClient
import NeedletailMessages

extension Command {
  static let put = Command(
    words: ["put"], usage: "KEY [VALUE]", summary: "Puts the given key into the store",
    details: """
      Without VALUE, all of standard input is used as the value, unchanged. Empty input is rejected:
        cat file | needletailctl put KEY
      A VALUE that begins with '-' goes after '--':
        needletailctl put KEY -- -value
      """,
    flags: [
      Flag(.prevKV, "return the previous key-value pair before modification"),
      Flag(.ignoreValue, "updates the key using its current value"),
      Flag(.ignoreLease, "updates the key using its current lease"),
      Flag(.lease, value: "ID", "lease ID (in hexadecimal) to attach to the key"),
    ]
  ) { line throws(Failure) in try PutCommand.run(line) }
}

enum PutCommand {
  static func run(_ line: ParsedLine) throws(Failure) {
    let options = try GlobalOptions(line, protobuf: true)
    if options.format == .table { throw KeyValueOutput.noTable }
    let request = try request(line)
    let response: PutResponse
    let client = options.makeClient()
    do { response = try client.put(request) } catch { throw .client(error) }
    if options.printsProtobuf(of: client) { return }
    try KeyValueOutput(format: options.format, hex: options.hex).put(response)
  }

  /// `readsInput`: whether a missing value is read from standard input. In a transaction script it is an error.
  static func request(_ line: ParsedLine, readsInput: Bool = true) throws(Failure) -> PutRequest {
    let ignoreValue = line.isOn(.ignoreValue)
    if ignoreValue && line.arguments.count > 1 {
      throw .arguments("put command needs only 1 argument when 'ignore-value' is set")
    }
    guard let key = line.arguments.first, line.arguments.count <= 2,
      readsInput || ignoreValue || line.arguments.count == 2
    else {
      throw noValue
    }
    var lease: Int64 = 0
    if let text = line.bytes(.lease) {
      guard let id = Int64(String(decoding: text, as: UTF8.self), radix: 16) else {
        throw .arguments("bad lease ID (\(String(decoding: text, as: UTF8.self))): expected a hexadecimal number")
      }
      lease = id
    }
    // Standard input is read last, after the rest of the command line has been validated.
    let value = line.arguments.count == 2 ? line.arguments[1] : ignoreValue ? [] : try inputValue()
    var request = PutRequest(key: key, value: value)
    request.lease = lease
    request.prevKV = line.isOn(.prevKV)
    request.ignoreValue = ignoreValue
    request.ignoreLease = line.isOn(.ignoreLease)
    return request
  }

  private static let noValue = Failure.arguments("put command needs 1 argument and input from stdin or 2 arguments")

  /// Empty input usually means that a pipeline failed or is missing, so it must not erase the key's value. To store an
  /// empty value, use put KEY "".
  private static func inputValue() throws(Failure) -> [UInt8] {
    let value = try InputFile.readAll(STDIN_FILENO)
    guard !value.isEmpty else { throw noValue }
    return value
  }
}
