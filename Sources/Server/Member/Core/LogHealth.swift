// Handles a full or stalled WAL disk. Records that the WAL has accepted are kept and written again. Reads continue.
import Glibc
import NeedletailWAL
import NeedletailSystem

struct LogHealth {
  private let options: ConsensusOptions
  /// Groups that are not durable yet, and when each was submitted.
  private var submissions: [(group: UInt64, at_ns: UInt64)] = []
  private var lastSubmitted: UInt64 = 0
  /// When to retry. Set only while the WAL is full.
  private var retry_ns: UInt64?

  init(_ options: ConsensusOptions, isFull: Bool) {
    self.options = options
    if isFull { retry_ns = 0 }
  }

  var isFull: Bool { retry_ns != nil }

  /// How long the oldest write in flight has taken.
  func stall_ns(now_ns: UInt64) -> UInt64 { submissions.first.map { now_ns - min(now_ns, $0.at_ns) } ?? 0 }

  /// When to retry a full WAL, or to publish the age of a write in flight. The age is published twice a second.
  func nextDeadline_ns(now_ns: UInt64) -> UInt64? {
    earlier(retry_ns, submissions.isEmpty ? nil : now_ns + options.second_ns / 2)
  }

  mutating func reap(_ node: RaftNode, now_ns: UInt64, _ effects: inout Effects) throws(RaftNodeError) {
    let durable: UInt64
    do { durable = try node.log.reap(wait: false).group } catch { throw .log(error) }
    while let first = submissions.first, first.group <= durable {
      effects.append(.record(.logWrite(ns: now_ns - min(now_ns, first.at_ns))))
      submissions.removeFirst()
    }
  }

  /// Runs `work`, which writes the log. True if the log has just become full.
  mutating func write(
    _ node: RaftNode, now_ns: UInt64, _ effects: inout Effects, _ work: (RaftNode) throws(RaftNodeError) -> Void
  ) throws(RaftNodeError) -> Bool {
    defer {
      if node.submittedGroup > lastSubmitted { submissions.append((node.submittedGroup, now_ns)) }
      lastSubmitted = node.submittedGroup
    }
    do throws(RaftNodeError) {
      // Resubmit the writes that failed for lack of space.
      if isFull { do throws(WALError) { try node.log.submit() } catch { throw .log(error) } }
      try work(node)
    } catch {
      guard case .log(.noSpace(let operation, let file, let code)) = error else { throw error }
      return try becomeFull(node, "\(operation) of \(file)", code, now_ns, &effects)
    }
    // The log stays full until the write that failed for lack of space has succeeded, even if later writes succeed.
    if node.log.isFull { return try becomeFull(node, "a write", ENOSPC, now_ns, &effects) }
    if retry_ns.take() != nil { effects.log(.notice, "the write-ahead log is writable again: accepting writes") }
    return false
  }

  private mutating func becomeFull(
    _ node: RaftNode, _ what: String, _ code: Int32, _ now_ns: UInt64, _ effects: inout Effects
  ) throws(RaftNodeError) -> Bool {
    do throws(WALError) { try node.log.check() } catch { throw .log(error) }
    let wasFull = isFull
    retry_ns = now_ns + UInt64(options.fullRetry_ms) * 1_000_000
    guard !wasFull else { return false }
    LogHealth.logFull(at: what, code, &effects)
    // A checkpoint frees segments.
    effects.append(.storage(.checkpoint))
    return true
  }

  static func logFull(at what: String, _ code: Int32, _ effects: inout Effects) {
    let lacking = code == EMFILE || code == ENFILE ? "descriptor" : "space"
    effects.log(
      .error, "no \(lacking) left for the write-ahead log: rejecting writes",
      ["at": what, "error": systemMessage(code)])
  }

  func checkInvariants() {
    precondition(zip(submissions, submissions.dropFirst()).allSatisfy { $0.group < $1.group })
  }
}
