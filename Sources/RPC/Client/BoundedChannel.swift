// A channel from a thread to one task. It counts the buffered bytes to apply backpressure to the sender.

import NeedletailSystem

/// Sendable because `monitor` guards all state. The monitor is signaled when space frees up or the channel ends.
final class BoundedChannel<Element: Sendable>: @unchecked Sendable {
  private enum End {
    case finished
    case failed(any Error)
  }

  private let monitor = Monitor()
  private let bytesMax: Int
  private var elements: [(element: Element, size: Int)] = []
  /// The index of the first unread element.
  private var first = 0
  private var bytes = 0
  private var end: End?
  /// The receiver, while it waits for the next element.
  private var waiter: CheckedContinuation<Element?, any Error>?
  /// Set when the buffer reaches `bytesMax`, and cleared when it has drained to half of that.
  private var isFull = false

  init(bytesMax: Int) {
    self.bytesMax = bytesMax
  }

  // MARK: The sender

  /// Returns false if the buffer is full: the sender should then pause until half of it has been read. The element is
  /// kept in either case.
  func send(_ element: Element, size: Int) -> Bool {
    let (hasRoom, taker) = monitor.locked { () -> (Bool, CheckedContinuation<Element?, any Error>?) in
      guard end == nil else { return (true, nil) }
      if let taker = waiter {
        waiter = nil
        return (true, taker)
      }
      elements.append((element, size))
      bytes += size
      isFull = isFull || bytes >= bytesMax
      return (!isFull, nil)
    }
    taker?.resume(returning: element)
    return hasRoom
  }

  /// Blocks the sender's thread until a full buffer has drained to half. Returns false if the channel has ended.
  func waitForRoom() -> Bool {
    monitor.locked {
      while isFull, end == nil { monitor.wait() }
      return end == nil
    }
  }

  /// Ends the channel. The receiver still gets the buffered elements first. Only the first call has an effect.
  func finish(throwing error: (any Error)? = nil) {
    let taker = monitor.locked { () -> CheckedContinuation<Element?, any Error>? in
      guard end == nil else { return nil }
      end = error.map { .failed($0) } ?? .finished
      monitor.signal()
      defer { waiter = nil }
      return waiter
    }
    if let error { taker?.resume(throwing: error) } else { taker?.resume(returning: nil) }
  }

  /// Ends the channel from the receiver's side and discards the buffered elements.
  func abandon() {
    finish()
    monitor.locked {
      elements = []
      first = 0
      bytes = 0
      end = .finished
    }
  }

  // MARK: The receiver

  private enum Outcome {
    case element(Element, wasFull: Bool)
    case end(End)
    case wait
  }

  /// Returns the next element, or nil at the end. Calls `onRoom` when a paused sender may resume.
  func next(_ onRoom: () -> Void) async throws -> Element? {
    switch monitor.locked(takeOne) {
    case .element(let element, let wasFull):
      if wasFull { onRoom() }
      return element
    case .end(.finished): return nil
    case .end(.failed(let error)): throw error
    case .wait: break
    }
    return try await withCheckedThrowingContinuation { continuation in
      // An element may have arrived since the check above.
      let outcome = monitor.locked { () -> Outcome in
        let outcome = takeOne()
        if case .wait = outcome { waiter = continuation }
        return outcome
      }
      switch outcome {
      case .element(let element, let wasFull):
        // One large element can have filled the buffer since the first check.
        if wasFull { onRoom() }
        continuation.resume(returning: element)
      case .end(.finished): continuation.resume(returning: nil)
      case .end(.failed(let error)): continuation.resume(throwing: error)
      case .wait: break
      }
    }
  }

  private func takeOne() -> Outcome {
    guard first < elements.count else { return end.map { .end($0) } ?? .wait }
    let (element, size) = elements[first]
    first += 1
    bytes -= size
    if first == elements.count || first > 1024 {
      elements.removeFirst(first)
      first = 0
    }
    guard isFull, bytes <= bytesMax / 2 else { return .element(element, wasFull: false) }
    isFull = false
    monitor.signal()
    return .element(element, wasFull: true)
  }
}
