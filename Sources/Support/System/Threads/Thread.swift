// A pthread wrapper. A process has few threads. Each is started explicitly and lives as long as the component it
// serves.
import CNeedletail
import Glibc

/// A thread could not be created.
package struct ThreadError: Error, Equatable, Sendable, CustomStringConvertible {
  package let name: String
  package let code: Int32

  package var description: String {
    "cannot start the thread \(name): \(systemMessage(code)); raise the limit of threads (ulimit -u, "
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
      // On Linux, this sets the priority of the calling thread only.
      if niceness > 0 { setpriority(__priority_which_t(PRIO_PROCESS.rawValue), 0, niceness) }
      body()
    }
  }

  /// Starts the thread at once. `name` appears in /proc and debuggers, truncated to 15 bytes. A positive `niceness`
  /// lowers the thread's priority.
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

  /// Waits until the body has returned. Further calls do nothing.
  package func join() {
    guard !isOver else { return }
    isOver = true
    pthread_join(handle, nil)
  }

  /// Lets the thread exit without a `join`.
  package func detach() {
    guard !isOver else { return }
    isOver = true
    pthread_detach(handle)
  }
}
