// The threads that perform TLS handshakes. A handshake costs as much as a hundred gets, so none runs on a reactor. A
// flood of handshakes thus occupies only these low-priority threads, and does not slow established connections.
//
// Handshakes in progress have priority, because completing one frees its memory. New handshakes are scheduled
// round-robin by source network, so a source that opens many delays only itself. The handshakes in progress are limited
// per source and in total. At a limit, a new handshake evicts the oldest stalled one. Within a source the newest starts
// first, because its client is the most likely to be still waiting.
import NeedletailSystem
import Synchronization

/// Sendable: the monitor's lock guards the queues, and the counters are atomic.
package final class HandshakePool: @unchecked Sendable {
  package struct Limits: Sendable {
    package var threads: Int
    /// The most handshakes in progress, per source network and in total.
    package var pendingPerSource = 64
    package var pending = 1_024
    /// How long a handshake may take before a new one can evict it.
    package var patience_ms: UInt64 = 500

    package init(threads: Int) { self.threads = threads }
  }

  /// A FIFO queue.
  private struct Row<Element> {
    /// In reverse order: the next element is last.
    private var front: [Element] = []
    private var back: [Element] = []

    var count: Int { front.count + back.count }
    var isEmpty: Bool { count == 0 }

    var first: Element? { front.last ?? back.first }

    mutating func append(_ element: Element) { back.append(element) }

    mutating func popFirst() -> Element? {
      if front.isEmpty {
        front = back.reversed()
        back = []
      }
      return front.popLast()
    }
  }

  private struct Source {
    /// Handshakes that have not started, newest last. Some connections may have closed.
    var waiting: [SecureConnection] = []
    var leftCount = 0
    /// Started handshakes, oldest first. May still contain finished ones.
    var begun = Row<SecureConnection>()
    var pending = 0
    var hasTurn = false
  }

  private let limits: Limits
  private let monitor = Monitor()
  private var threads: [Thread] = []
  private var isStopping = false
  /// Started handshakes whose next step is ready to run.
  private var steps = Row<SecureConnection>()
  /// Like `Source.begun`, for all sources.
  private var begun = Row<SecureConnection>()
  private var sources: [UInt64: Source] = [:]
  /// The round-robin queue of sources with waiting handshakes.
  private var turns = Row<UInt64>()
  private var pending = 0

  package let succeeded = Atomic<Int>(0)
  package let resumed = Atomic<Int>(0)
  package let failed = Atomic<Int>(0)

  package init(_ limits: Limits) { self.limits = limits }

  package func start() throws(ThreadError) {
    for index in 0..<limits.threads {
      threads.append(try Thread("handshakes-\(index)", niceness: 5) { [self] in run() })
    }
  }

  /// Call after all reactors have stopped.
  package func stop() {
    monitor.locked {
      isStopping = true
      monitor.signal()
    }
    for thread in threads { thread.join() }
    threads = []
    // Break the reference cycles between the pool and the connections.
    steps = Row()
    begun = Row()
    sources = [:]
    turns = Row()
  }

  /// The number of handshakes in progress.
  package var pendingCount: Int { monitor.locked { pending } }

  // MARK: - Called by reactors

  /// Queues the connection's next handshake step. The connection returns through its reactor's mailbox.
  func take(_ connection: SecureConnection) {
    monitor.locked {
      // The handshake was evicted, and its reactor has already been notified.
      if connection.hasLeft { return }
      connection.isWithPool = true
      if connection.isCounted {
        steps.append(connection)
      } else {
        sources[connection.source, default: Source()].waiting.append(connection)
        settle(connection.source)
      }
      monitor.signal()
    }
  }

  /// Removes a closed connection, whatever the state of its handshake.
  func forget(_ connection: SecureConnection) {
    monitor.locked {
      guard !connection.hasLeft else { return }
      connection.hasLeft = true
      if connection.isCounted { uncount(connection) } else { noteLeft(connection.source) }
    }
  }

  /// Purges closed connections from a source's waiting list once they are more than half of it.
  private func noteLeft(_ key: UInt64) {
    guard sources[key] != nil else { return }
    sources[key]?.leftCount += 1
    guard let source = sources[key], source.leftCount > source.waiting.count / 2 else { return }
    sources[key]?.leftCount = 0
    sources[key]?.waiting.removeAll { $0.hasLeft }
  }

  // MARK: - Pool threads

  private func run() {
    while let connection = next() {
      connection.performHandshake()
      monitor.locked {
        connection.isWithPool = false
        if case .unfinished = connection.outcome { return }
        uncount(connection)
      }
      connection.mailbox.postHandshakeResult(connection.address, connection)
    }
  }

  private func next() -> SecureConnection? {
    monitor.locked {
      while !isStopping {
        while let connection = steps.popFirst() { if !connection.hasLeft { return connection } }
        if let connection = nextNewHandshake() { return connection }
        // Wait with a timeout if handshakes are queued, because those in progress become evictable with time.
        if turns.isEmpty { monitor.wait() } else { monitor.wait(atMost_ms: 50) }
      }
      return nil
    }
  }

  private func nextNewHandshake() -> SecureConnection? {
    for _ in 0..<turns.count {
      guard let key = turns.popFirst() else { return nil }
      sources[key]?.hasTurn = false
      defer { settle(key) }
      guard makeRoom(key), let connection = takeNewHandshake(key) else { continue }
      connection.isCounted = true
      connection.begunAt_ms = coarseMilliseconds()
      pending += 1
      sources[key]?.pending += 1
      sources[key]?.begun.append(connection)
      begun.append(connection)
      return connection
    }
    return nil
  }

  /// Takes the source's newest waiting handshake, because the clients of older ones may have given up.
  private func takeNewHandshake(_ key: UInt64) -> SecureConnection? {
    while let connection = sources[key]?.waiting.popLast() { if !connection.hasLeft { return connection } }
    return nil
  }

  /// Whether the source may start a handshake. Evicts another one if necessary.
  private func makeRoom(_ key: UInt64) -> Bool {
    HandshakePool.dropEnded(&begun)
    guard var source = sources[key] else { return false }
    sources[key] = nil
    HandshakePool.dropEnded(&source.begun)
    sources[key] = source
    if source.waiting.allSatisfy({ $0.hasLeft }) { return false }
    if source.pending >= limits.pendingPerSource { return end(source.begun.first) }
    return pending < limits.pending || end(begun.first)
  }

  private static func dropEnded(_ row: inout Row<SecureConnection>) {
    while let first = row.first, !first.isCounted { _ = row.popFirst() }
  }

  /// Evicts a handshake that is waiting for its client and is older than `patience_ms`.
  private func end(_ connection: SecureConnection?) -> Bool {
    guard let connection, !connection.isWithPool,
      coarseMilliseconds() >= connection.begunAt_ms + limits.patience_ms
    else { return false }
    connection.hasLeft = true
    uncount(connection)
    connection.mailbox.postHandshakeResult(connection.address, connection, isOver: true)
    return true
  }

  private func uncount(_ connection: SecureConnection) {
    guard connection.isCounted else { return }
    connection.isCounted = false
    pending -= 1
    sources[connection.source]?.pending -= 1
    settle(connection.source)
    monitor.signal()
  }

  /// Queues the source if it has waiting handshakes, and removes it if it has no handshakes at all.
  private func settle(_ key: UInt64) {
    guard let source = sources[key], !source.hasTurn else { return }
    if !source.waiting.isEmpty {
      sources[key]?.hasTurn = true
      turns.append(key)
    } else if source.pending == 0 {
      sources[key] = nil
    }
  }
}
