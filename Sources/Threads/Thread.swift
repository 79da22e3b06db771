// A plain thread. A process has few of them, started by hand, and each lives as long as what it serves.
import CNeedletail
import Glibc

/// The system gave no thread.
package struct ThreadError: Error, Equatable, Sendable, CustomStringConvertible {
  package let name: String
  package let code: Int32

  package var description: String {
    "cannot start the thread \(name): \(String(cString: strerror(code))); raise the limit of threads (ulimit -u, "
      + "TasksMax=) or of memory"
  }
}

/// Sendable: the handle is written once, before `init` returns, and one owner calls `join` or `detach`.
package final class Thread: @unchecked Sendable {
  private var handle = pthread_t()
  private var isOver = false

  private final class Start {
    let name: String
    let niceness: Int32
    let body: @Sendable () -> Void

    init(_ name: String, _ niceness: Int32, _ body: @escaping @Sendable () -> Void) {
      self.name = name
      self.niceness = niceness
      self.body = body
    }

    func run() {
      nt_name_thread(name)
      // Of this thread alone: on Linux priorities are per thread.
      if niceness > 0 { setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, niceness) }
      body()
    }
  }

  /// Starts at once. `name` shows in /proc and debuggers; the kernel keeps 15 bytes of it. `niceness`: how far the
  /// thread stands back behind others.
  package init(
    _ name: String, niceness: Int32 = 0, _ body: @escaping @Sendable () -> Void
  ) throws(ThreadError) {
    let start = Unmanaged.passRetained(Start(String(name.prefix(15)), niceness, body))
    let code = pthread_create(
      &handle, nil,
      { argument in
        if let argument { Unmanaged<Start>.fromOpaque(argument).takeRetainedValue().run() }
        return nil
      }, start.toOpaque())
    guard code == 0 else {
      start.release()
      throw ThreadError(name: name, code: code)
    }
  }

  /// Waits until the body has returned. Again does nothing.
  package func join() {
    guard !isOver else { return }
    isOver = true
    pthread_join(handle, nil)
  }

  /// Nobody will wait for the thread: it ends by itself.
  package func detach() {
    guard !isOver else { return }
    isOver = true
    pthread_detach(handle)
  }
}
