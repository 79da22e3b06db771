// Threads that hash passwords, in the order of a `PasswordQueue`. A hash costs about as much as ten thousand reads, so
// a pool has only one thread per two CPUs.
import NeedletailMessages
import NeedletailSystem

/// Sendable: the monitor guards the queue. Only the caller of `start` and `stop` accesses `threads`.
package final class PasswordThreads: Service, @unchecked Sendable {
  /// Responds or arranges for a response, for example by a proposal. A thrown error becomes the response.
  typealias Work = @Sendable (_ reply: ReplyAddress) throws(StatusError) -> Void

  private struct Job {
    let reply: ReplyAddress
    let work: Work
  }

  private let name: String
  private let niceness: Int32
  private let sink: any ReplySink
  private let monitor = Monitor()
  private var queue = PasswordQueue<Job>()
  private var isStopping = false
  private var threads: [Thread] = []

  init(_ name: String, niceness: Int32, sink: any ReplySink) {
    (self.name, self.niceness, self.sink) = (name, niceness, sink)
  }

  package func start() throws(ThreadError) {
    for _ in 0..<max(1, Processors.count / 2) {
      threads.append(try Thread(name, niceness: niceness) { [self] in run() })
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
    for job in waiting { sink.reject(job.reply, .stopped) }
  }

  /// Any thread. The lock is never held while a password is hashed. `source` is the client address of a login.
  func post(_ reply: ReplyAddress, from source: UInt64? = nil, _ work: @escaping Work) throws(StatusError) {
    var dropped: Job?
    let isRunning = monitor.locked {
      guard !isStopping else { return false }
      dropped = queue.add(Job(reply: reply, work: work), from: source, now_ns: monotonicNanoseconds())
      // If the queue is full, the threads are already awake.
      if dropped == nil { monitor.signal() }
      return true
    }
    guard isRunning else { throw StatusError.stopped }
    if let dropped { sink.reject(dropped.reply, .tooManyRequests) }
  }

  private func run() {
    while let (job, source) = next() {
      var failure: StatusError?
      do throws(StatusError) { try job.work(job.reply) } catch { failure = error }
      // Count the failure before responding, or the client's next attempt could arrive first.
      let dropped = monitor.locked {
        queue.finish(source, hasFailed: failure == .authenticationFailed, now_ns: monotonicNanoseconds())
      }
      if let failure { sink.reject(job.reply, failure) }
      for job in dropped { sink.reject(job.reply, .tooManyRequests) }
    }
  }

  private func next() -> (job: Job, source: UInt64?)? {
    monitor.locked {
      while !isStopping {
        if let next = queue.take(now_ns: monotonicNanoseconds()) { return next }
        // Poll, because the end of an address's pause is not signaled.
        if queue.isEmpty { monitor.wait() } else { monitor.wait(atMost_ms: 50) }
      }
      return nil
    }
  }
}
