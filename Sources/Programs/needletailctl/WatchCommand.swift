// watch: prints changes to keys, from now or from a revision. It can run a program for each event, or be interactive.

import Glibc
import NeedletailClient

extension Command {
  static let watch = Command(
    words: ["watch"], usage: "[KEY] [RANGE_END] [--] [PROGRAM ARGUMENT…]",
    summary: "Watches events stream on keys or prefixes",
    details: """
      Prints every change to KEY, to the range [KEY, RANGE_END), or with --prefix to all keys that begin with KEY.
      The watch starts at --rev, or at the current revision. If the server fails, the watch resumes on another endpoint.
      The environment variables ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END can replace the arguments.

      A program after -- is run for each event, with ETCD_WATCH_REVISION, ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY and
      ETCD_WATCH_VALUE in its environment.

      With -i, these commands are read from standard input:
        watch [OPTIONS] KEY [RANGE_END] [-- PROGRAM …]
        progress
        cancel NUMBER     cancels a watch; watches are numbered from 1 in order of creation
      """,
    flags: WatchCommand.flags + [Flag(.interactive, short: "i", "interactive mode")]
  ) { line throws(Failure) in try WatchCommand.run(line) }
}

enum WatchCommand {
  static let flags = [
    Flag(.prefix, "watch all keys that begin with KEY"),
    Flag(.rev, value: "REVISION", "revision to start watching at (0: now)"),
    Flag(.prevKV, "also print the key-value pair before the event"),
    Flag(.progressNotify, "request periodic progress notifications while the watch is idle"),
  ]

  static func run(_ line: ParsedLine) throws(Failure) {
    let options = try GlobalOptions(line, protobuf: true)
    if options.format == .table { throw KeyValueOutput.noTable }
    let environment = try WatchEnvironment()
    let output = WatchOutput(format: options.format, isProtobuf: options.isProtobuf, hex: options.hex)
    let loop = WatchLoop(options.makeClient(), output)
    if line.isOn(.interactive) {
      try loop.runInteractively(environment)
    } else {
      loop.begin(try WatchLine(line, environment))
      try loop.run()
    }
  }
}

/// The watch range from the environment variables.
struct WatchEnvironment {
  let key: [UInt8]?
  let rangeEnd: [UInt8]?

  init() throws(Failure) {
    key = WatchEnvironment.bytes("ETCDCTL_WATCH_KEY")
    rangeEnd = WatchEnvironment.bytes("ETCDCTL_WATCH_RANGE_END")
    if key == nil, let rangeEnd {
      throw .arguments("ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END=\(ChildProcess.quoted(rangeEnd))")
    }
  }

  private static func bytes(_ name: String) -> [UInt8]? {
    guard let value = getenv(name), value.pointee != 0 else { return nil }
    return [UInt8](UnsafeRawBufferPointer(start: value, count: strlen(value)))
  }
}

/// One parsed watch command: its request, and the program to run for each event.
struct WatchLine {
  let request: WatchRequest
  let program: [[UInt8]]

  init(_ line: ParsedLine, _ environment: WatchEnvironment) throws(Failure) {
    var keys = line.arguments
    var program: [[UInt8]] = []
    if let at = line.separatorAt {
      program = Array(keys[at...])
      keys = Array(keys[..<at])
      guard !program.isEmpty else {
        throw .arguments("bad number of arguments (found separator --, but no commands)")
      }
    }
    if let key = environment.key {
      // The key comes from the environment, so all arguments belong to the program.
      program = keys + program
      keys = [key] + (environment.rangeEnd.map { [$0] } ?? [])
    }
    guard let key = keys.first else { throw .arguments("bad number of arguments") }
    if keys.count > 2 {
      program = keys[2...] + program
      keys = Array(keys[..<2])
    }
    if line.isOn(.prefix), keys.count == 2 {
      throw .arguments("`range_end` and `--prefix` are mutually exclusive")
    }
    let end = keys.count == 2 ? keys[1] : []
    var request = WatchRequest(line.isOn(.prefix) ? .prefix(key) : end.isEmpty ? .key(key) : .range(key, end: end))
    request.startRevision = try line.number(.rev) ?? 0
    request.prevKV = line.isOn(.prevKV)
    request.progressNotify = line.isOn(.progressNotify)
    self.request = request
    self.program = program
  }
}

/// Drives the dispatcher, prints responses, and executes interactive commands from standard input.
private final class WatchLoop {
  private let client: BlockingClient
  private let session: WatchSession
  private let output: WatchOutput
  private var watches: [WatchSession.Watch] = []
  private var failure: Failure?
  private var input: [UInt8] = []
  private var isInteractive = false

  init(_ client: BlockingClient, _ output: WatchOutput) {
    self.client = client
    self.output = output
    session = WatchSession(client.dispatcher)
  }

  func begin(_ line: WatchLine) {
    watches.append(
      session.watch(line.request) { [unowned self] response in
        take(response, line.program)
      } ended: { [unowned self] error in
        end(error)
      })
  }

  private func take(_ response: WatchResponse, _ program: [[UInt8]]) {
    guard failure == nil, !response.created || response.canceled else { return }
    if response.canceled {
      // Flush first, so that earlier events appear before the error.
      StandardOutput.flush()
      let reason = response.compactRevision != 0 ? ClientError.compacted(0).description : response.cancelReason
      printError("watch was canceled (\(reason))")
    }
    if response.isProgress { StandardOutput.write("progress notify: \(response.header.revision)\n") }
    output.show(response)
    if !StandardOutput.flush() { failure = .reported() }
    guard !program.isEmpty else { return }
    for event in response.events where failure == nil { run(program, event, response.header.revision) }
  }

  private func run(_ program: [[UInt8]], _ event: WatchEvent, _ revision: Int64) {
    let variables = [
      "ETCD_WATCH_REVISION=\(revision)", "ETCD_WATCH_EVENT_TYPE=\"\(WatchOutput.name(event.kind))\"",
      "ETCD_WATCH_KEY=" + ChildProcess.quoted(event.kv.key), "ETCD_WATCH_VALUE=" + ChildProcess.quoted(event.kv.value),
    ]
    guard let trouble = ChildProcess.run(program, variables: variables.map { Array($0.utf8) }) else { return }
    let words = program.map { ChildProcess.quoted($0) }.joined(separator: " ")
    printError("command [\(words)] error (\(trouble.why))")
    failure = .reported()
  }

  private func end(_ error: ClientError) {
    // A size limit ends the watch without a response, whose reason `take` would print.
    if case .server(let status) = error, status.code == .resourceExhausted {
      printError("watch was canceled (\(status.message))")
    }
    // In interactive mode, the other watches continue.
    if isInteractive, case .server = error { return }
    if isInteractive, case .compacted = error { return }
    switch error {
    case .server(.authenticationFailed): failure = .client(error)
    case .compacted, .server:
      failure = failure ?? .message("watch is canceled by the server", status: ExitStatus.interrupted)
    default: failure = failure ?? .client(error)
    }
  }

  func run() throws(Failure) {
    while failure == nil { client.dispatcher.step(until: .never) }
    if let failure { throw failure }
  }

  // MARK: Interactive

  func runInteractively(_ environment: WatchEnvironment) throws(Failure) {
    isInteractive = true
    while failure == nil {
      client.dispatcher.step(until: .never, wake: STDIN_FILENO)
      try readInput(environment)
    }
    if let failure { throw failure }
  }

  /// Reads the available standard input without blocking, and executes each complete line.
  private func readInput(_ environment: WatchEnvironment) throws(Failure) {
    var entry = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
    guard poll(&entry, 1, 0) > 0 else { return }
    let bytes: [UInt8]
    do { bytes = try File<SystemError>.standardInput.readChunk(4096) } catch {
      throw .input("Error reading watch request line: \(error.reason)")
    }
    guard !bytes.isEmpty else { throw .input("Error reading watch request line: EOF") }
    input += bytes
    while let end = input.firstIndex(of: UInt8(ascii: "\n")) {
      let line = Array(input[..<end])
      input.removeFirst(end + 1)
      try obey(line, environment)
    }
  }

  private func obey(_ line: [UInt8], _ environment: WatchEnvironment) throws(Failure) {
    let text = String(decoding: line, as: UTF8.self)
    let words = try TxnScript.words(line)
    switch words.first.map({ String(decoding: $0, as: UTF8.self) }) {
    case nil: printError("Invalid command: \(text) (watch and progress supported)")
    case "watch":
      guard words.count > 1 || environment.key != nil else {
        return printError("Invalid command \(text) (command type or key is not provided)")
      }
      begin(try WatchLine(try Command.watch.parse(Array(words.dropFirst())), environment))
    case "progress": session.requestProgress()
    case "cancel":
      guard words.count == 2, let number = Int(String(decoding: words[1], as: UTF8.self)),
        number > 0, number <= watches.count
      else { return printError("Invalid command \(text) (no such watch)") }
      session.cancel(watches[number - 1])
    default: printError("Invalid command \(text) (only support watch)")
    }
  }
}
