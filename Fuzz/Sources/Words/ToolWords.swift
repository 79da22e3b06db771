// The command line tool's.
@testable import NeedletailDumps
@testable import NeedletailMessages
@testable import NeedletailClient
@testable import NeedletailTransport

@testable import needletailctl

enum ToolWords {
  /// What makes a request of a line before any server is asked.
  private static let commands: [(Command, @Sendable (ParsedLine) throws(Failure) -> Void)] = [
    (.get, { line throws(Failure) in _ = try GetCommand.request(line).encoded() }),
    (.put, { line throws(Failure) in _ = try PutCommand.request(line, readsInput: false).encoded() }),
    (.del, { line throws(Failure) in _ = try DelCommand.request(line).encoded() }),
    (.watch, { line throws(Failure) in _ = try WatchLine(line, try WatchEnvironment()) }),
  ]

  static func run(_ input: inout Input) {
    let (command, use) = commands[Int(input.byte()) % commands.count]
    let flags = command.allFlags
    var words: [[UInt8]] = []
    while !input.isEmpty {
      let flag = flags[Int(input.byte()) % flags.count]
      let text = Array(input.text().utf8)
      switch input.byte() & 7 {
      case 0, 1: words.append(text)
      case 2: words.append(Array("--\(flag.name)".utf8))
      default: words.append(Array("--\(flag.name)=".utf8) + text)
      }
    }
    _ = try? Command.find(words)
    do {
      let line = try command.parse(words)
      // Otherwise --user would prompt for a password.
      _ = try GlobalOptions(line, connects: false)
      try use(line)
    } catch {
      return
    }
  }

  static func read(script: [UInt8]) {
    script.withUnsafeBytes { bytes in
      var reader = PairLineReader()
      _ = try? reader.read(bytes)
    }
    for line in script.split(separator: UInt8(ascii: "\n")) {
      _ = try? TxnScript.comparison(TxnScript.trim(Array(line)))
      _ = try? TxnScript.operation(TxnScript.trim(Array(line)))
    }
    if let duration = DurationText.parse(script) { _ = DurationText.format(duration) }
  }

  /// In every form that there is.
  static func read(answer input: inout Input) {
    let formats: [OutputFormat] = [.simple, .json, .fields, .table]
    let format = formats[Int(input.byte() & 3)]
    let output = KeyValueOutput(format: format, hex: input.byte() & 1 == 0)
    let kind = input.byte() % 9
    let names = [
      "Range", "Put", "DeleteRange", "Txn", "Status", "HashKV", "LeaseTimeToLive", "MemberList", "Watch",
    ]
    guard let shape = MessageTable.services.message(names[Int(kind)] + "Response") else {
      fatalError("no message \(names[Int(kind)])Response")
    }
    input.message(shape).withUnsafeBytes { bytes in
      do {
        switch kind {
        case 0: output.range(try RangeResponse(bytes))
        case 1: try output.put(try PutResponse(bytes))
        case 2: try output.deleteRange(try DeleteRangeResponse(bytes))
        case 3: try output.txn(try TxnResponse(bytes))
        case 4:
          EndpointOutput(format: format).statuses([EndpointStatus(endpoint: "a", status: try StatusResponse(bytes))])
        case 5: EndpointOutput(format: format).hashes([EndpointHash(endpoint: "a", response: try HashResponse(bytes))])
        case 6: LeaseOutput(format: format).timeToLive(try LeaseResponse(bytes), keys: true)
        case 7: MemberOutput(format: format).list(try MemberResponse(bytes))
        default: WatchOutput(format: format, hex: false).show(try WatchResponse(bytes))
        }
      } catch {
        return
      }
    }
  }
}
