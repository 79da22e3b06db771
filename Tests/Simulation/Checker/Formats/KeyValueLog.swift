// Parses logs of a key-value service with get, put and append. Each line is a map:
// `{:process 0, :type :invoke, :f :append, :key "4", :value "x 0 1 y"}`. A key that was never put has an empty value.

struct KeyValueLog {
  private enum Function: String { case get, put, append }

  private struct Request {
    var function: Function
    var key: [UInt8]
    var value: [UInt8]
  }

  private enum Response {
    case got([UInt8])
    case done
    /// The call had no effect and gives no information.
    case void
  }

  private var journal = Journal<Request, Response>()

  init(_ bytes: [UInt8]) throws(HistoryError) {
    for (number, text) in Lines(bytes) { try add(EDNMap(text, line: number)) }
  }

  func parts() -> [HistoryPart<TextModel>] {
    journal.parts(TextModel.init) { entry -> [UInt8]? in
      switch (entry.request.function, entry.response) {
      case (.get, nil), (_, .void): nil
      default: entry.request.key
      }
    } append: { model, entry in
      switch (entry.request.function, entry.response) {
      case (.get, .got(let value)): model.append(.get(value))
      case (.append, _): model.append(.append(entry.request.value))
      default: model.append(.put(entry.request.value))
      }
    }
  }

  private mutating func add(_ map: EDNMap) throws(HistoryError) {
    let process = try map.integer("process")
    let name = try map.keyword("f")
    guard let function = Function(rawValue: name) else { throw map.failure("unknown function :\(name)") }
    let key = try map.string("key")
    let type = try map.keyword("type")
    if type == "invoke" {
      let value = function == .get ? [] : try map.string("value")
      return try journal.begin(process, Request(function: function, key: key, value: value), line: map.line)
    }
    let request = try journal.request(of: process, line: map.line)
    guard request.function == function, request.key == key else {
      throw map.failure("the function or key differs from the call of process \(process)")
    }
    journal.end(process, try KeyValueLog.parseResponse(type, map, to: request), line: map.line)
  }

  private static func parseResponse(_ type: String, _ map: EDNMap, to request: Request) throws(HistoryError)
    -> Response?
  {
    switch type {
    case "ok":
      if request.function == .get { return .got(try map.optionalString("value") ?? []) }
      guard try map.string("value") == request.value else {
        throw map.failure("the value differs from that of the call")
      }
      return .done
    case "fail": return .void
    case "info": return nil
    default: throw map.failure("unknown event type :\(type)")
    }
  }
}
