// Decides which of a reactor's reads go to its disk threads, and in which order the others follow. Connections take
// turns. This file does no I/O.

enum DiskLimits {
  static var reads: Int { 65_536 }
  static var bytes: Int { 64 << 20 }
  /// The number of a connection's reads is bounded like that of its other deferred responses.
  static var bytesPerConnection: Int { 16 << 20 }
  /// A connection may always have one waiting read of this size, so that others cannot shut it out.
  static var allowance: Int { 4 << 10 }
  /// After so many waits, a read continues on another thread instead of returning to its reactor.
  static var waitsPerRead: UInt8 { 4 }
  /// The chunks of a connection that disk threads may build at a time. They are not yet charged to the memory budget.
  static var chunksPerConnection: Int { 4 }
  /// The weight of a read that occupies a thread. A get of one page weighs 1, because gets share a thread.
  static var threadWeight: Int { 8 }

  static func threads(reactors: Int) -> Int { min(max(16, 256 / reactors), 64) }
}

protocol DiskRequest: AnyObject {
  /// Identifies the connection.
  var client: UInt32 { get }
  var byteCount: Int { get }
  var weight: Int { get }
}

struct DiskQueue<Request: DiskRequest> {
  private final class Line {
    var (waiting, running) = ([Request](), [Request]())
    var (bytes, weight, isInTurns) = (0, 0, false)
  }

  private let weightMax: Int
  private var lines: [UInt32: Line] = [:]
  /// The connections that may have a read to start. The first is served next.
  private var turns: ArraySlice<UInt32> = []
  private var (bytes, weight) = (0, 0)
  private(set) var count = 0

  init(threads: Int) { weightMax = threads * DiskLimits.threadWeight }

  var all: [Request] { lines.keys.flatMap(all(of:)) }

  func all(of client: UInt32) -> [Request] { lines[client].map { $0.running + $0.waiting } ?? [] }

  func first(of client: UInt32, where matches: (Request) -> Bool) -> Request? {
    lines[client].flatMap { $0.running.first(where: matches) ?? $0.waiting.first(where: matches) }
  }

  func hasRoom(for request: Request, isMemoryShort: Bool) -> Bool {
    let held = lines[request.client]?.bytes ?? 0
    if held == 0, request.byteCount <= DiskLimits.allowance { return true }
    return count < DiskLimits.reads && bytes < DiskLimits.bytes && held < DiskLimits.bytesPerConnection
      && (!isMemoryShort || request.byteCount <= DiskLimits.allowance)
  }

  /// `isFirst`: the read has had its turn already, and its other pages must not be evicted meanwhile.
  mutating func add(_ request: Request, isFirst: Bool = false) {
    count += 1
    change(request.client) {
      $0.waiting.insert(request, at: isFirst ? 0 : $0.waiting.count)
      $0.bytes += request.byteCount
    }
  }

  /// The reads whose turn it is, as far as the threads can take them. A turn covers several gets, so that their responses
  /// share a system call.
  mutating func start() -> [Request] {
    var started: [Request] = []
    while weight < weightMax, let client = turns.popFirst() {
      change(client) { line in
        let end = line.weight + DiskLimits.threadWeight
        while line.weight < end, let first = line.waiting.first {
          line.running.append(line.waiting.removeFirst())
          line.weight += first.weight
          started.append(first)
        }
        line.isInTurns = false
      }
    }
    return started
  }

  /// Removes a read that `start` has returned.
  mutating func finish(_ request: Request) {
    count -= 1
    change(request.client) {
      guard let at = $0.running.firstIndex(where: { $0 === request }) else { preconditionFailure("it does not run") }
      $0.bytes -= $0.running.remove(at: at).byteCount
      $0.weight -= request.weight
    }
  }

  /// Removes a read, unless it runs.
  mutating func withdraw(_ request: Request) {
    guard let at = lines[request.client]?.waiting.firstIndex(where: { $0 === request }) else { return }
    count -= 1
    change(request.client) { $0.bytes -= $0.waiting.remove(at: at).byteCount }
  }

  /// Edits a connection's line, and updates what depends on it.
  private mutating func change(_ client: UInt32, _ edit: (Line) -> Void) {
    let line = lines[client] ?? Line()
    (bytes, weight) = (bytes - line.bytes, weight - line.weight)
    edit(line)
    (bytes, weight) = (bytes + line.bytes, weight + line.weight)
    // One connection leaves threads for the others.
    if !line.isInTurns, !line.waiting.isEmpty, line.weight < weightMax / 4 * 3 {
      turns.append(client)
      line.isInTurns = true
    }
    lines[client] = line.isInTurns || !line.running.isEmpty ? line : nil
    assert(count > 0 || (bytes == 0 && weight == 0))
  }
}
