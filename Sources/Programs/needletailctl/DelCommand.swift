// del: deletes a key or a range of keys.

import Glibc
import NeedletailClient

extension Command {
  static let del = Command(
    words: ["del"], usage: "KEY [END]", summary: "Removes the specified key or range of keys [KEY, END)",
    details: """
      Prints the number of deleted keys.
      A deletion is one revision, for which writes and a cluster's linearizable reads wait. For a large range, use
      --batch 1000. Such a deletion is not atomic: after a failure, repeat it.
      """,
    flags: [
      Flag(.prefix, "delete keys with matching prefix"),
      Flag(.fromKey, "delete keys that are greater than or equal to the given key using byte compare"),
      Flag(.range, "delete [KEY, END) without the warning and the delay that a terminal gets"),
      Flag(.prevKV, "return deleted key-value pairs"),
      Flag(.batch, value: "N", "delete in revisions of at most N keys; needs permission to read them"),
    ]
  ) { line throws(Failure) in try DelCommand.run(line) }
}

enum DelCommand {
  static func run(_ line: ParsedLine) throws(Failure) {
    let batchSize = try batchSize(line)
    let options = try GlobalOptions(line, protobuf: batchSize == nil)
    if options.format == .table { throw KeyValueOutput.noTable }
    let request = try request(line)
    if line.arguments.count == 2, !line.isOn(.range) { warnOfRange() }
    let response: DeleteRangeResponse
    let client = options.makeClient()
    if let batchSize {
      var deletion = BatchedDeletion(client, batchSize: batchSize)
      response = try deletion.run(request.keys)
    } else {
      do { response = try client.deleteRange(request) } catch { throw .client(error) }
    }
    if options.printsProtobuf(of: client) { return }
    try KeyValueOutput(format: options.format, hex: options.hex).deleteRange(response)
  }

  private static func batchSize(_ line: ParsedLine) throws(Failure) -> Int64? {
    guard let size = try line.number(.batch) else { return nil }
    guard size > 0 else { throw .badFlag(.batch, line.bytes(.batch) ?? [], "must be at least 1") }
    // The output begins with the total, so all pairs would wait in memory, and an interruption would lose them.
    guard !line.isOn(.prevKV) else {
      throw .arguments(
        "`--batch` and `--prev-kv` cannot be set at the same time; save the pairs first with dump or get")
    }
    return size
  }

  /// An unquoted space in a key turns it into a range, so a person gets time to interrupt. Scripts are not delayed.
  private static func warnOfRange() {
    guard isatty(STDERR_FILENO) == 1 else { return }
    printError("Warning: deleting a range of keys in 2 seconds. Press Ctrl-C to cancel; --range skips this.")
    sleep(2)
  }

  static func request(_ line: ParsedLine) throws(Failure) -> DeleteRangeRequest {
    var request = DeleteRangeRequest(try line.keyRange("del"))
    request.prevKV = line.isOn(.prevKV)
    return request
  }
}
