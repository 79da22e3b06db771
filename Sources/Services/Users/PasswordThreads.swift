// Hashing a password takes as long as some ten thousand reads: threads of their own do it, half as many as there are processors
// and behind all others, in the order of a `PasswordQueue`.
import NeedletailMessages
import NeedletailThreads

/// Sendable: the queue is touched under the monitor's lock alone, and the threads by whoever starts and stops them.
package final class PasswordThreads: Service, @unchecked Sendable {
  /// Has the call answered, by the log for instance, or throws why it is not.
  typealias Work = @Sendable (_ reply: ReplyAddress) throws(StatusError) -> Void

  private struct Job {
    let reply: ReplyAddress
    let work: Work
  }

  private let sink: any ReplySink
  private let monitor = Monitor()
  private var queue = PasswordQueue<Job>()
  private var isStopping = false
  private var threads: [Thread] = []

  init(sink: any ReplySink) { self.sink = sink }

  package func start() throws(ThreadError) {
    for _ in 0..<max(1, Processors.count / 2) {
      threads.append(try Thread("passwords", niceness: 5) { [self] in run() })
    }
  }

  package func stop() {
    let waiting = monitor.locked {
      isStopping = true
      monitor.signal()
      return queue.removeAll()
    }
    for thread in threads { thread.join() }
    threads = []
    for job in waiting { sink.refuse(job.reply, .stopped) }
  }

  /// Any thread; the lock is never held while a password is hashed. `source`: the address that a login comes from.
  func post(_ reply: ReplyAddress, from source: UInt64? = nil, _ work: @escaping Work) throws(StatusError) {
    var dropped: Job?
    let isRunning = monitor.locked {
      guard !isStopping else { return false }
      dropped = queue.add(Job(reply: reply, work: work), from: source, now_ns: monotonicNanoseconds())
      // A queue that is full has kept the threads awake.
      if dropped == nil { monitor.signal() }
      return true
    }
    guard isRunning else { throw StatusError.stopped }
    if let dropped { sink.refuse(dropped.reply, .tooManyRequests) }
  }

  private func run() {
    while let (job, source) = next() {
      var failure: StatusError?
      do throws(StatusError) { try job.work(job.reply) } catch { failure = error }
      // Counted before it is told, or the client's next try could come first.
      let dropped = monitor.locked {
        queue.finish(source, hasFailed: failure == .authenticationFailed, now_ns: monotonicNanoseconds())
      }
      if let failure { sink.refuse(job.reply, failure) }
      for job in dropped { sink.refuse(job.reply, .tooManyRequests) }
    }
  }

  private func next() -> (job: Job, source: UInt64?)? {
    monitor.locked {
      while !isStopping {
        if let next = queue.take(now_ns: monotonicNanoseconds()) { return next }
        // Pauses end without a signal.
        if queue.isEmpty { monitor.wait() } else { monitor.wait(atMost_ms: 50) }
      }
      return nil
    }
  }
}
