// Parses Jepsen's log of a register: `INFO  jepsen.util - 3  :invoke  :cas  [1 4]`. Lines from other loggers and from
// the nemesis are ignored.
//
// A failed compare-and-set that repeats its values found a different value, and the model checks that. Any other
// failure, and a read without a response, has no effect and gives no information.

struct JepsenLog {
  private enum Request: Equatable {
    case read
    case write(Int64)
    case compareAndSet(Int64, Int64)
  }

  private enum Response {
    case read(Int64?)
    case done
    case refused
    /// The call had no effect and gives no information.
    case void
  }

  /// The parsed fields of one line.
  private struct Fields {
    var line: Int
    var process: Int64
    var type: String
    var function: String
    var value: EDN
  }

  private var journal = Journal<Request, Response>()

  init(_ bytes: [UInt8]) throws(HistoryError) {
    for (number, text) in Lines(bytes) {
      guard let fields = try JepsenLog.fields(text, line: number) else { continue }
      try add(fields)
    }
  }

  func parts() -> [HistoryPart<RegisterModel>] {
    journal.parts(RegisterModel.init) { entry -> Int? in
      switch (entry.request, entry.response) {
      case (.read, nil), (_, .void): nil
      default: 0
      }
    } append: { model, entry in
      model.append(JepsenLog.operation(entry.request, entry.response))
    }
  }

  private static func operation(_ request: Request, _ response: Response?) -> RegisterModel.Operation {
    switch (request, response) {
    case (.read, .read(let value)): .read(value)
    case (.read, _): .read(nil)
    case (.write(let value), _): .write(value)
    case (.compareAndSet(let from, let to), .refused): .compareAndSet(from: from, to: to, outcome: .refused)
    case (.compareAndSet(let from, let to), nil): .compareAndSet(from: from, to: to, outcome: .open)
    case (.compareAndSet(let from, let to), _): .compareAndSet(from: from, to: to, outcome: .done)
    }
  }

  // MARK: Lines

  /// Parses `LEVEL  logger - process  type  function  value`. Nil if the line is not about the register.
  private static func fields(_ text: ArraySlice<UInt8>, line: Int) throws(HistoryError) -> Fields? {
    let isBlank: (UInt8) -> Bool = { $0 == 32 || $0 == 9 || $0 == 13 }
    let words = text.split(maxSplits: 6, whereSeparator: isBlank).map { String(decoding: $0, as: UTF8.self) }
    guard let level = words.first, ["INFO", "WARN", "DEBUG", "ERROR", "TRACE"].contains(level) else {
      throw HistoryError(line: line, "not a line of a Jepsen log")
    }
    guard words.count > 1, words[1] == "jepsen.util" else { return nil }
    guard words.count > 3, words[2] == "-" else { throw HistoryError(line: line, "the line has too few fields") }
    if words[3].hasPrefix(":nemesis") { return nil }
    guard let process = Int64(words[3]), process >= 0 else {
      throw HistoryError(line: line, "invalid process number: \(words[3])")
    }
    guard words.count == 7 else { throw HistoryError(line: line, "the line has too few fields") }
    let value = try EDN(ArraySlice(words[6].utf8), line: line)
    return Fields(line: line, process: process, type: words[4], function: words[5], value: value)
  }

  private mutating func add(_ fields: Fields) throws(HistoryError) {
    if fields.type == ":invoke" {
      return try journal.begin(fields.process, try JepsenLog.request(fields), line: fields.line)
    }
    let request = try journal.request(of: fields.process, line: fields.line)
    guard fields.function == JepsenLog.name(request) else {
      throw HistoryError(
        line: fields.line, "\(fields.function) completes a call that was invoked as \(JepsenLog.name(request))")
    }
    journal.end(fields.process, try JepsenLog.parseResponse(fields, to: request), line: fields.line)
  }

  private static func name(_ request: Request) -> String {
    switch request {
    case .read: ":read"
    case .write: ":write"
    case .compareAndSet: ":cas"
    }
  }

  private static func request(_ fields: Fields) throws(HistoryError) -> Request {
    switch (fields.function, fields.value) {
    case (":read", _): return .read
    case (":write", .integer(let value)): return .write(value)
    case (":cas", .vector(let values)):
      if values.count == 2, case .integer(let from) = values[0], case .integer(let to) = values[1] {
        return .compareAndSet(from, to)
      }
    default: break
    }
    throw HistoryError(line: fields.line, "invalid arguments for \(fields.function)")
  }

  private static func parseResponse(_ fields: Fields, to request: Request) throws(HistoryError) -> Response? {
    switch (fields.type, request) {
    case (":info", _): return nil
    case (":ok", .read):
      if fields.value == .none { return .read(nil) }
      guard case .integer(let value) = fields.value else {
        throw HistoryError(line: fields.line, "the value of a read is not an integer")
      }
      return .read(value)
    case (":ok", _):
      guard try JepsenLog.request(fields) == request else {
        throw HistoryError(line: fields.line, "the values of the response differ from those of the call")
      }
      return .done
    case (":fail", .compareAndSet):
      // A failure with values means that the comparison failed. One with a reason means that it never ran.
      guard case .vector = fields.value else { return .void }
      guard try JepsenLog.request(fields) == request else {
        throw HistoryError(line: fields.line, "the values of the failure differ from those of the call")
      }
      return .refused
    case (":fail", _): return .void
    default: throw HistoryError(line: fields.line, "unknown event type \(fields.type)")
    }
  }
}
