// Pairs the requests and responses of a file by process, and records their lines. A process has one call in flight at a
// time. It may continue after a call whose outcome is unknown.

struct Journal<Request, Response> {
  struct Entry {
    var request: Request
    var startLine: Int
    var time_ns: Int64
    /// Nil if the outcome is unknown: the call may take effect at any later time, or never.
    var response: Response?
    var isRepeatable = false
  }

  private enum Mark {
    case start(Int)
    case end(Int)
    case givenUp(Int)
    /// Every call abandoned so far has either taken effect or never will.
    case barrier
  }

  private(set) var entries: [Entry] = []
  private var marks: [(mark: Mark, line: Int, time_ns: Int64)] = []
  private var open: [Int64: Int] = [:]

  mutating func begin(_ process: Int64, _ request: Request, line: Int, time_ns: Int64 = 0) throws(HistoryError) {
    if let earlier = open.updateValue(entries.count, forKey: process) {
      let line0 = entries[earlier].startLine
      throw HistoryError(line: line, "process \(process) begins a call while that of line \(line0) is open")
    }
    marks.append((.start(entries.count), line, time_ns))
    entries.append(Entry(request: request, startLine: line, time_ns: time_ns, response: nil))
  }

  /// Adds a spontaneous operation, which may happen any number of times from this line on.
  mutating func spawn(_ request: Request, line: Int, time_ns: Int64) {
    marks.append((.start(entries.count), line, time_ns))
    entries.append(Entry(request: request, startLine: line, time_ns: time_ns, response: nil, isRepeatable: true))
  }

  /// The process's open request, which `line` completes.
  func request(of process: Int64, line: Int) throws(HistoryError) -> Request {
    guard let entry = open[process] else {
      throw HistoryError(line: line, "process \(process) ends a call that it has not begun")
    }
    return entries[entry].request
  }

  /// Completes the call that `request(of:line:)` returned. A nil `response` means that the outcome is unknown.
  mutating func end(_ process: Int64, _ response: Response?, line: Int, time_ns: Int64 = 0) {
    guard let entry = open.removeValue(forKey: process) else { return }
    entries[entry].response = response
    marks.append((response == nil ? .givenUp(entry) : .end(entry), line, time_ns))
  }

  mutating func barrier(line: Int, time_ns: Int64) { marks.append((.barrier, line, time_ns)) }

  /// Splits the journal into one history per key, in order of first appearance. Entries without a key are skipped.
  /// `append` adds a call to the model.
  func parts<M, Key: Hashable>(
    _ model: () -> M, key: (Entry) -> Key?, append: (inout M, Entry) -> Void
  ) -> [HistoryPart<M>] {
    var parts: [HistoryPart<M>] = []
    var numbers: [Key: Int] = [:]
    var places = [(part: Int, call: Int)?](repeating: nil, count: entries.count)
    var givenUp: [Int] = []
    for (mark, line, time_ns) in marks {
      switch mark {
      case .start(let entry):
        guard let key = key(entries[entry]) else { continue }
        let part = numbers[key] ?? parts.count
        if part == parts.count {
          numbers[key] = part
          parts.append(HistoryPart(model: model()))
        }
        let call = parts[part].history.begin(line: line, time_ns: time_ns, isRepeatable: entries[entry].isRepeatable)
        places[entry] = (part, call)
        append(&parts[part].model, entries[entry])
      case .end(let entry):
        guard let place = places[entry] else { continue }
        parts[place.part].history.end(place.call, line: line, time_ns: time_ns)
      case .givenUp(let entry): givenUp.append(entry)
      case .barrier:
        for entry in givenUp {
          if let place = places[entry] { parts[place.part].history.expire(place.call) }
        }
        givenUp.removeAll()
      }
    }
    return parts
  }
}

/// The input of one search: all calls on one key, or on the whole store.
struct HistoryPart<M> {
  var history = History()
  var model: M
}
