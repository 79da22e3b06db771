// load: puts pairs from a file of JSON lines, many at once on one connection.
//
// What counts is what is surely stored: the longest start of the file of which every line was answered. Answers may come
// in any order, so lines answered beyond a gap are remembered until the gap closes. Stopped anywhere, the same file goes
// on with --skip at that count; lines after it that were stored already are simply put again, in order.

import Glibc
import NeedletailClient
import NeedletailMessages

extension Command {
  static let load = Command(
    words: ["load"], usage: "FILE|-", summary: "Imports key-value pairs from a file of JSON lines",
    details: """
      Each line is {"key": "...", "value": "..."}, or {"key64": "...", "value64": "..."} with base64.
      Blank lines are not counted. The last line of standard output is 'loaded N': the first N lines are stored.
      It is also printed after a failure. To resume, run 'load FILE --skip N'.
      """,
    flags: [
      Flag("skip", value: "N", "skip the first N lines"),
      Flag("window", value: "N", "maximum number of requests in flight (default: 1024)"),
    ]
  ) { line throws(Failure) in try LoadCommand.run(line) }
}

enum LoadCommand {
  static func run(_ line: ParsedLine) throws(Failure) {
    let options = try GlobalOptions(line)
    guard let path = line.arguments.first, line.arguments.count == 1 else {
      throw .arguments("load command needs one argument: a file, or - for standard input")
    }
    let skip = try line.number("skip") ?? 0
    let window = try line.number("window") ?? Int64(FrameLimits.streams)
    guard skip >= 0 else { throw .badFlag("skip", line.bytes("skip") ?? [], "must not be negative") }
    guard window > 0, window <= 1 << 20 else {
      throw .badFlag("window", line.bytes("window") ?? [], "must be between 1 and 1048576")
    }
    let file = try InputFile(path)
    let connection = try connect(options)
    let loader = Loader(file, connection, window: Int(window), timeout: options.commandTimeout)
    var failure: Failure?
    do {
      try loader.skip(UInt64(skip))
      try loader.load()
    } catch { failure = error }
    loader.progress.finish(loader.stored, file)
    StandardOutput.write("loaded \(loader.stored)\n")
    guard let failure else { return }
    if case .message(let why, let status) = failure {
      throw .message(
        "\(why)\n\(loader.stored) lines are confirmed as stored; resume with --skip \(loader.stored)", status: status)
    }
    throw failure
  }

  /// A healthy server, or else the first that accepts. Goes on asking as long as a server may take to accept.
  private static func connect(_ options: GlobalOptions) throws(Failure) -> ClientConnection {
    let start = Instant.now
    let endpoints = options.makeClient().rankedEndpoints()
    while true {
      var whys: [String] = []
      for endpoint in endpoints {
        do {
          return try ClientConnection.connect(to: endpoint, deadline: Instant.now + options.dialTimeout)
        } catch {
          // Who is not let in will not be the next time.
          if case .server = error { throw .client(error) }
          whys.append(error.description)
        }
      }
      if Instant.now - start >= options.dialTimeout { throw .message(whys.joined(separator: "; ")) }
      usleep(25_000)
    }
  }
}

/// Invariants: lines [0, stored) are stored; `ahead` holds lines > stored that are too; `linesInFlight` maps streams to
/// the lines sent and not answered, and its bytes are `bytesInFlight`.
final class Loader {
  /// Bytes on their way at a time: enough for any link, little for any memory.
  static let bytesWindow = 16 << 20

  private(set) var stored: UInt64 = 0
  var progress = Progress()

  private let file: InputFile
  private let connection: ClientConnection
  private let window: Int
  private let timeout: Duration
  private var lineNumber: UInt64 = 0
  private var ahead: Set<UInt64> = []
  /// `place`: which line of the file it is, blank ones counted too.
  private var linesInFlight: [UInt32: (line: UInt64, place: Int, bytes: Int)] = [:]
  private var bytesInFlight = 0
  /// Over gRPC: the hashes of the keys that may be in flight.
  private var recentKeys: Set<Int> = []

  init(_ file: InputFile, _ connection: ClientConnection, window: Int, timeout: Duration) {
    self.file = file
    self.connection = connection
    self.window = window
    self.timeout = timeout
  }

  /// Steps over the first lines, which are stored already.
  func skip(_ count: UInt64) throws(Failure) {
    while lineNumber < count {
      guard try file.nextFilledLine() != nil else {
        throw .message("\(file.name) has only \(lineNumber) lines, but --skip is \(count)")
      }
      lineNumber += 1
      stored += 1
    }
    progress.begin(stored, file)
  }

  func load() throws(Failure) {
    var reader = PairLineReader()
    var inputFailure: Failure?
    do {
      while let line = try file.nextFilledLine() {
        try submit(line, &reader)
        try takeAnswers(downTo: window - 1)
        progress.update(stored, file)
      }
    } catch {
      // A broken line or file does not undo what is on its way: it is waited for, and then reported.
      inputFailure = error
      if case .closed = connection.state { throw error }
    }
    try takeAnswers(downTo: 0)
    if let inputFailure { throw inputFailure }
  }

  private func submit(_ line: UnsafeRawBufferPointer, _ reader: inout PairLineReader) throws(Failure) {
    do { try reader.read(line) } catch { throw .message("\(file.name), line \(file.lineCount): \(error)") }
    if connection.isTranslated { try waitForEarlierPut(of: reader.key) }
    var request = PutRequestView()
    request.key = reader.key
    request.value = reader.value
    let stream = connection.submit(.put, request)
    linesInFlight[stream] = (lineNumber, file.lineCount, line.count)
    bytesInFlight += line.count
    lineNumber += 1
  }

  /// etcd applies concurrent requests in any order, but the last line with a key must win.
  private func waitForEarlierPut(of key: UnsafeRawBufferPointer) throws(Failure) {
    var hasher = Hasher()
    hasher.combine(bytes: key)
    let hash = hasher.finalize()
    if recentKeys.contains(hash) || recentKeys.count >= 1 << 16 {
      try takeAnswers(downTo: 0)
      recentKeys = []
    }
    recentKeys.insert(hash)
  }

  /// Takes answers until at most `limit` requests and the window of bytes are on their way. Between two answers at most
  /// the timeout passes.
  private func takeAnswers(downTo limit: Int) throws(Failure) {
    do throws(ClientError) {
      while linesInFlight.count > limit || bytesInFlight > Loader.bytesWindow && !linesInFlight.isEmpty {
        try take(try connection.receive(deadline: Instant.now + timeout))
      }
    } catch {
      takeLastAnswers()
      throw .client(error)
    }
  }

  /// Answers that came before the connection broke still count.
  private func takeLastAnswers() {
    do throws(ClientError) {
      while let answer = try connection.next() { try take(answer) }
    } catch {
      // The first error is the one to report.
    }
  }

  private func take(_ answer: Answer) throws(ClientError) {
    guard let (line, place, bytes) = linesInFlight.removeValue(forKey: answer.stream) else {
      throw .protocolViolation("\(connection.endpoint) sent a response that matches no request")
    }
    bytesInFlight -= bytes
    if let error = answer.error {
      throw .server(StatusError(error.code, "\(file.name), line \(place): \(error.message)"))
    }
    guard line == stored else {
      ahead.insert(line)
      return
    }
    stored += 1
    while !ahead.isEmpty, ahead.remove(stored) != nil { stored += 1 }
  }
}
