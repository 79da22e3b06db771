// txn: reads comparisons and two lists of requests from standard input, and executes them as one transaction.

import Glibc
import NeedletailClient
import NeedletailDumps

extension Command {
  static let txn = Command(
    words: ["txn"], usage: "", summary: "Txn processes all the requests in one transaction",
    details: """
      Reads three sections from standard input, each terminated by an empty line: the comparisons, the requests to run
      if all comparisons are true, and the requests to run otherwise.
        mod("key1") > "0"

        put key1 "overwrote-key1"

        put key1 "created-key1"
        put key2 "some extra key"

      Comparisons are TARGET("KEY") OP "CONSTANT". TARGET is one of ver, version, c, create, m, mod, val, value, lease
      (its constant is a lease ID in hexadecimal); OP is one of = != < >. Requests are get, put and del with their flags.
      Quoted text uses Go's escape sequences.
      """,
    flags: [Flag(.interactive, short: "i", "input transaction in interactive mode")]
  ) { line throws(Failure) in try TxnCommand.run(line) }
}

enum TxnCommand {
  static func run(_ line: ParsedLine) throws(Failure) {
    guard line.arguments.isEmpty else { throw .arguments("txn command does not accept argument") }
    let options = try GlobalOptions(line, protobuf: true)
    if options.format == .table { throw KeyValueOutput.noTable }
    let input = try InputFile([UInt8(ascii: "-")])
    let lines = LineReader(read: input.read)
    let prompts = line.isOn(.interactive)
    var request = TxnRequest()
    prompt("compares:", prompts)
    while let text = try nextLine(lines, of: input) { request.comparisons.append(try TxnScript.comparison(text)) }
    prompt("success requests (get, put, del):", prompts)
    while let text = try nextLine(lines, of: input) { request.success.append(try TxnScript.operation(text)) }
    prompt("failure requests (get, put, del):", prompts)
    while let text = try nextLine(lines, of: input) { request.failure.append(try TxnScript.operation(text)) }
    let response: TxnResponse
    let client = options.makeClient()
    do { response = try client.txn(request) } catch { throw .client(error) }
    if options.printsProtobuf(of: client) { return }
    try KeyValueOutput(format: options.format, hex: options.hex).txn(response)
  }

  private static func prompt(_ text: String, _ isOn: Bool) {
    guard isOn else { return }
    StandardOutput.write(text + "\n")
    StandardOutput.flush()
  }

  /// Returns the next line, trimmed, or nil for the empty line that ends a section. End of file is an error, because a
  /// truncated script must not run.
  private static func nextLine(_ lines: LineReader, of input: InputFile) throws(Failure) -> [UInt8]? {
    let next = try input.reading { () throws(DumpError) in try lines.next(max: InputFile.longestLine) }
    guard let line = next else { throw .input("EOF before the empty line that ends a section") }
    // Each line becomes a request of a few hundred bytes, so short ones count too.
    guard input.position + 256 * lines.line <= 2 * InputFile.requestBytesMax else {
      throw InputFile.tooLarge
    }
    let text = TxnScript.trim([UInt8](line))
    return text.isEmpty ? nil : text
  }
}
