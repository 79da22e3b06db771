// dump: writes each key-value pair as a JSON line, in the format that `load` reads.
//
// The server streams the range in chunks at one revision. The output is therefore consistent however long it takes, and
// neither side buffers more than a chunk or two.

import NeedletailClient
import NeedletailDumps
import NeedletailMessages

extension Command {
  static let dump = Command(
    words: ["dump"], usage: "", summary: "Writes all key-value pairs at one revision as JSON lines",
    details: """
      Each line is {"key": "...", "value": "..."}. Data that is not UTF-8 is written in base64, as
      {"key64": "...", "value64": "..."}. The load command reads this format.
      """,
    flags: [
      Flag(.prefix, value: "P", "dump only keys that begin with P"),
      Flag(.rev, value: "REVISION", "dump the store at this revision"),
      Flag(.consistency, value: "l|s", "linearizable (l) or serializable (s) (default: l)"),
    ]
  ) { line throws(Failure) in try DumpCommand.run(line) }
}

enum DumpCommand {
  static func run(_ line: ParsedLine) throws(Failure) {
    let options = try GlobalOptions(line)
    guard line.arguments.isEmpty else { throw .arguments("dump command takes no arguments, only --prefix") }
    let client = options.makeClient()
    var request = RangeRequest(.prefix(line.bytes(.prefix) ?? []))
    request.revision = try line.number(.rev) ?? 0
    switch line.text(.consistency) ?? "l" {
    case "l": request.serializable = false
    case "s": request.serializable = true
    case let other: throw .feature("unknown consistency flag \"\(other)\"")
    }
    do {
      try client.readRange(request) { pairs in
        for pair in pairs {
          StandardOutput.write { out in
            pair.key.withBytes { key in pair.value.withBytes { PairLineReader.append(key, $0, to: &out) } }
          }
        }
        return true
      }
    } catch {
      throw .client(error)
    }
  }
}
