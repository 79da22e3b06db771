// Blocks SIGINT and SIGTERM for commands that must clean up. The signals stay pending, and the command polls for them.

import Glibc

struct Interruption {
  private var signals = sigset_t()

  /// Must be called before any thread is created, so that all threads inherit the signal mask.
  init() {
    sigemptyset(&signals)
    for signal in [SIGINT, SIGTERM] { sigaddset(&signals, signal) }
    pthread_sigmask(SIG_BLOCK, &signals, nil)
  }

  var hasCome: Bool {
    var pending = sigset_t()
    sigpending(&pending)
    return [SIGINT, SIGTERM].contains { sigismember(&pending, $0) == 1 }
  }

  /// Discards the pending signals and unblocks them, so that the next one terminates the process.
  mutating func unblockSignals() {
    var none = timespec()
    while sigtimedwait(&signals, nil, &none) > 0 {}
    pthread_sigmask(SIG_UNBLOCK, &signals, nil)
  }
}
