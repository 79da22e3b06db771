// The input of the search: calls, and the order of their starts and ends. The model holds each call's operation and
// response, under the same call number.

/// One operation of one client.
struct Call {
  /// The index of its start event.
  var start: Int
  /// The index of its response event. If nil, the call may have taken effect at any time after `start`, or never.
  var end: Int?
  /// For a call without a response: it took effect before every call that starts at this event or later, or never.
  var deadline: Int?
  /// A spontaneous operation, which may happen any number of times. The state alone determines whether it can happen,
  /// so the search does not mark it as taken. It changes the state whenever it happens.
  var isRepeatable = false
  /// Line numbers in the file, for messages.
  var startLine: Int
  var endLine: Int?
}

struct Event {
  var call: Int32
  var isEnd: Bool
  /// Non-decreasing nanoseconds on the recorder's clock. 0 if the history has no times.
  var time_ns: Int64
}

/// Calls and their events. Every call has one start event. Events are in real-time order.
struct History {
  private(set) var calls: [Call] = []
  private(set) var events: [Event] = []

  /// Starts a call and returns its number.
  mutating func begin(line: Int, time_ns: Int64 = 0, isRepeatable: Bool = false) -> Int {
    events.append(Event(call: Int32(truncatingIfNeeded: calls.count), isEnd: false, time_ns: time_ns))
    calls.append(
      Call(
        start: events.count - 1, end: nil, deadline: nil, isRepeatable: isRepeatable, startLine: line, endLine: nil))
    return calls.count - 1
  }

  mutating func end(_ call: Int, line: Int, time_ns: Int64 = 0) {
    assert(calls[call].end == nil, "a call ends once")
    calls[call].end = events.count
    calls[call].endLine = line
    events.append(Event(call: Int32(truncatingIfNeeded: call), isEnd: true, time_ns: time_ns))
  }

  /// Records that the call has taken effect by now, or never will.
  mutating func expire(_ call: Int) {
    assert(calls[call].end == nil, "only an unanswered call has a deadline")
    calls[call].deadline = events.count
  }
}
