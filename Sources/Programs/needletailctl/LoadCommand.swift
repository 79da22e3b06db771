// load: puts key-value pairs from a file of JSON lines, pipelined on one connection.
//
// Progress is the longest prefix of the file in which every line is acknowledged. Responses can arrive in any order, so
// lines that are acknowledged after a gap are remembered until the gap closes. An interrupted load resumes with --skip
// at that count. Later lines that were already stored are put again, in order.

import Glibc
import NeedletailClient
import NeedletailDumps
import NeedletailMessages

extension Command {
  static let load = Command(
    words: ["load"], usage: "FILE|-", summary: "Imports key-value pairs from a file of JSON lines",
    details: """
      Each line is {"key": "...", "value": "..."}, or {"key64": "...", "value64": "..."} with base64.
      The input can also be a dump of one database, from 'needletail db export' or mdb_dump.
      Blank lines are not counted. The last line of standard output is 'loaded N': the first N lines are stored.
      It is also printed after a failure. To resume, run 'load FILE --skip N'.

      With --replace, the command validates the whole input, puts the pairs that differ, and then deletes the other
      keys under PREFIX. It prints 'added N, changed N, deleted N'. It is not atomic: after a failure, repeat it.
      It needs space for twice the input in TMPDIR (default: /var/tmp).
      """,
    flags: [
      Flag(.skip, value: "N", "skip the first N lines"),
      Flag(.window, value: "N", "maximum number of requests in flight (default: 1024)"),
      Flag(.replace, value: "PREFIX", "make the keys under PREFIX equal to the input, writing only the differences"),
      Flag(.dryRun, "with --replace, print the numbers and change nothing"),
      Flag(.force, "with --replace, allow deleting more than half of the keys"),
    ]
  ) { line throws(Failure) in try LoadCommand.run(line) }
}

enum LoadCommand {
  static func run(_ line: ParsedLine) throws(Failure) {
    let options = try GlobalOptions(line)
    guard let path = line.arguments.first, line.arguments.count == 1 else {
      let after = line.bytes(.replace) == nil ? "" : " after --replace PREFIX"
      throw .arguments("load command needs one argument\(after): a file, or - for standard input")
    }
    if let prefix = line.bytes(.replace) {
      for flag in [FlagName.skip, .window] where line.bytes(flag) != nil {
        throw .arguments("`--replace` and `--\(flag)` cannot be set at the same time, choose one")
      }
      return try Reload.run(try InputFile(path), prefix: prefix, line, options)
    }
    for flag in [FlagName.dryRun, .force] where line.isOn(flag) { throw .arguments("`--\(flag)` needs `--replace`") }
    let skip = try line.number(.skip) ?? 0
    let window = try line.number(.window) ?? Int64(FrameLimits.streams)
    guard skip >= 0 else { throw .badFlag(.skip, line.bytes(.skip) ?? [], "must not be negative") }
    guard window > 0, window <= 1 << 20 else {
      throw .badFlag(.window, line.bytes(.window) ?? [], "must be between 1 and 1048576")
    }
    let file = try InputFile(path)
    let loader = try Loader(file, window: Int(window), timeout: options.commandTimeout) { () throws(Failure) in
      try connect(options)
    }
    var failure: Failure?
    do {
      try loader.skip(UInt64(skip))
      try loader.load()
    } catch { failure = error }
    loader.showProgress(isLast: true)
    StandardOutput.write("loaded \(loader.stored)\n")
    guard let failure else { return }
    throw failure.adding("\(loader.stored) lines are confirmed as stored; resume with --skip \(loader.stored)")
  }

  /// Connects to a healthy server, or else to the first that accepts. Retries until the dial timeout.
  private static func connect(_ options: GlobalOptions) throws(Failure) -> ClientConnection {
    let start = Instant.now
    let endpoints = options.makeClient().rankedEndpoints()
    while true {
      var whys: [String] = []
      for endpoint in endpoints {
        do {
          return try ClientConnection.connect(to: endpoint, deadline: Instant.now + options.dialTimeout)
        } catch {
          // A rejected login would also fail on a retry.
          if case .server = error { throw .client(error) }
          whys.append(error.description)
        }
      }
      if Instant.now - start >= options.dialTimeout { throw .message(whys.joined(separator: "; ")) }
      usleep(25_000)
    }
  }
}

/// Invariants: lines [0, stored) are stored, and `ahead` holds the later lines that are also stored. `linesInFlight`
/// maps streams to the unacknowledged lines, whose total size is `bytesInFlight`.
final class Loader {
  private struct Put {
    let line: UInt64
    /// The line's number in the file, including blank lines.
    let place: Int
    let bytes: Int
    /// The encoded request. It is kept only over gRPC, where a server can refuse to process it.
    var request: [UInt8] = []
  }

  /// The limit on bytes in flight. It is enough to fill any link, and needs little memory.
  static let bytesWindow = 16 << 20

  private(set) var stored: UInt64 = 0
  private var skipped: UInt64 = 0
  private var progress = ProgressLine(verb: "")

  private let records: InputRecords
  private var file: InputFile { records.file }
  private let connect: () throws(Failure) -> ClientConnection
  private var connection: ClientConnection
  private let window: Int
  private let timeout: Duration
  private var lineNumber: UInt64 = 0
  private var ahead: Set<UInt64> = []
  private var linesInFlight: [UInt32: Put] = [:]
  private var bytesInFlight = 0
  /// Over gRPC: the hashes of the keys that may be in flight.
  private var recentKeys: Set<Int> = []
  /// The puts that the server did not process, which are sent again on a new connection.
  private var refused: [Put] = []
  /// When to stop reconnecting. Nil if a put has succeeded since the last reconnection.
  private var retriesEnd: Instant?

  init(
    _ file: InputFile, window: Int, timeout: Duration, connect: @escaping () throws(Failure) -> ClientConnection
  ) throws(Failure) {
    records = InputRecords(file)
    self.connect = connect
    connection = try connect()
    self.window = window
    self.timeout = timeout
  }

  /// Skips the first `count` lines, which are already stored.
  func skip(_ count: UInt64) throws(Failure) {
    records.reader.isSkipping = true
    defer { records.reader.isSkipping = false }
    while lineNumber < count {
      guard try records.next() else {
        throw .message("\(file.name) has only \(lineNumber) lines, but --skip is \(count)")
      }
      lineNumber += 1
      stored += 1
    }
    (skipped, progress) = (stored, ProgressLine(verb: ""))
  }

  func showProgress(isLast: Bool = false) {
    progress.show(lines: stored, skipped: min(skipped, stored), of: file, isLast: isLast)
    if isLast { progress.end() }
  }

  func load() throws(Failure) {
    var inputFailure: Failure?
    do {
      while try records.next() {
        try records.reader.withEntry { (key, value) throws(Failure) in try submit(key, value) }
        try receiveResponses(downTo: window - 1)
        showProgress()
      }
    } catch {
      // An input error does not cancel the puts in flight. Wait for them before reporting it.
      inputFailure = error
      if case .closed = connection.state { throw error }
    }
    try receiveResponses(downTo: 0)
    if let inputFailure { throw inputFailure }
  }

  private func submit(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(Failure) {
    try waitForEarlierPut(of: key)
    if connection.isDraining { try reconnect() }
    var request = PutRequestView()
    request.key = key
    request.value = value
    if let error = connection.endpoint.limits.error(sending: request.encodedSize) {
      throw records.failure(error.message)
    }
    var put = Put(line: lineNumber, place: records.reader.keyLine, bytes: key.count + value.count)
    if connection.isTranslated { put.request = request.encoded() }
    linesInFlight[connection.submit(.put, request)] = put
    bytesInFlight += put.bytes
    lineNumber += 1
  }

  /// etcd and replicas apply concurrent requests in any order, but the last line with a key must win.
  private func waitForEarlierPut(of key: UnsafeRawBufferPointer) throws(Failure) {
    var hasher = Hasher()
    hasher.combine(bytes: key)
    let hash = hasher.finalize()
    if recentKeys.contains(hash) || recentKeys.count >= 1 << 16 {
      try receiveResponses(downTo: 0)
      recentKeys = []
    }
    recentKeys.insert(hash)
  }

  /// Receives responses until at most `limit` requests and `bytesWindow` bytes are in flight. The timeout applies to
  /// each response. A connection that must be replaced is drained completely.
  private func receiveResponses(downTo limit: Int) throws(Failure) {
    while !linesInFlight.isEmpty {
      let isFull = linesInFlight.count > limit || bytesInFlight > Loader.bytesWindow
      guard isFull || connection.isDraining || !refused.isEmpty else { return }
      do throws(ClientError) { try take(try connection.receive(deadline: Instant.now + timeout)) } catch {
        receiveBufferedResponses()
        throw .client(error)
      }
      if linesInFlight.isEmpty, !refused.isEmpty { try reconnect() }
    }
  }

  /// Replaces the connection, on which nothing is in flight, and sends the refused puts again.
  private func reconnect() throws(Failure) {
    connection.close()
    if let retriesEnd {
      guard Instant.now < retriesEnd else { throw .client(.deadlineExceeded(StatusError.notProcessed.message)) }
      usleep(25_000)
    }
    retriesEnd = retriesEnd ?? Instant.now + timeout
    connection = try connect()
    for put in exchange(&refused, with: []).sorted(by: { $0.line < $1.line }) {
      linesInFlight[put.request.withUnsafeBytes { connection.submit(.put, encoded: $0) }] = put
      bytesInFlight += put.bytes
    }
  }

  /// Counts the responses that arrived before the connection failed.
  private func receiveBufferedResponses() {
    do throws(ClientError) {
      while let response = try connection.next() { try take(response) }
    } catch {
      // Only the first error is reported.
    }
  }

  private func take(_ response: ResponseFrame) throws(ClientError) {
    guard let put = linesInFlight.removeValue(forKey: response.stream) else {
      throw .protocolViolation("\(connection.endpoint) sent a response that matches no request")
    }
    bytesInFlight -= put.bytes
    if let error = response.error {
      if error == .notProcessed, connection.isTranslated { return refused.append(put) }
      throw .server(StatusError(error.code, "\(file.name), line \(put.place): \(error.message)"))
    }
    retriesEnd = nil
    guard put.line == stored else {
      ahead.insert(put.line)
      return
    }
    stored += 1
    while !ahead.isEmpty, ahead.remove(stored) != nil { stored += 1 }
  }
}
