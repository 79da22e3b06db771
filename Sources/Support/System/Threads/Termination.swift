// Exiting on a signal, also as the first process of a container.
//
// The kernel discards a signal for process 1 unless the process handles or blocks it: see pid_namespaces(7).
import Glibc

package enum Termination {
  /// The signals with which a user or a supervisor stops a command.
  package static let signals = [SIGHUP, SIGINT, SIGQUIT, SIGTERM]

  /// Makes process 1 exit on `signals`, as any other process does.
  package static func enableForInit() {
    if getpid() == 1 { handle { Termination.exit(on: $0) } }
  }

  /// Installs `handler` for `signals`, except for those that are ignored, as under nohup.
  package static func handle(_ handler: @convention(c) (Int32) -> Void) {
    for number in signals {
      let previous = signal(number, handler)
      if unsafeBitCast(previous, to: Int.self) == unsafeBitCast(SIG_IGN, to: Int.self) { signal(number, SIG_IGN) }
    }
  }

  /// The last call of a signal handler. Process 1 cannot kill itself, so it exits with the status that a shell would report.
  package static func exit(on number: Int32) {
    if getpid() == 1 { _exit(128 + number) }
    signal(number, SIG_DFL)
    raise(number)
  }
}
