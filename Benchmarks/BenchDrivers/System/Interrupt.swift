// Handles SIGINT, SIGTERM and SIGHUP: runs the registered cleanup actions, the newest first, and exits.
import Dispatch
import Foundation
import Synchronization

package enum Interrupt {
  private struct State {
    var sources: [any DispatchSourceSignal] = []
    var actions: [(number: Int, body: @Sendable () -> Void)] = []
    var next = 0
  }

  private static let state = Mutex(State())
  private static let hasSignalArrived = Atomic(false)

  /// Registers an action to run before a signal ends the process. Returns an ID for `cancel`.
  package static func add(_ body: @escaping @Sendable () -> Void) -> Int {
    state.withLock { state in
      if state.sources.isEmpty { state.sources = listen() }
      state.next += 1
      state.actions.append((state.next, body))
      return state.next
    }
  }

  package static func cancel(_ number: Int) { state.withLock { $0.actions.removeAll { $0.number == number } } }

  /// Runs the actions and exits, from any thread.
  static func exit(status: Int32) -> Never {
    hasSignalArrived.store(true, ordering: .sequentiallyConsistent)
    for action in state.withLock({ $0.actions }).reversed() { action.body() }
    _exit(status)
  }

  private static func listen() -> [any DispatchSourceSignal] {
    var sources: [any DispatchSourceSignal] = []
    for number in [SIGINT, SIGTERM, SIGHUP] {
      let before = signal(number, SIG_IGN)
      // Under nohup, SIGHUP stays ignored.
      if number == SIGHUP, unsafeBitCast(before, to: Int.self) == 1 { continue }
      let source = DispatchSource.makeSignalSource(signal: number, queue: .global())
      source.setEventHandler { exit(status: 128 + number) }
      source.resume()
      sources.append(source)
    }
    return sources
  }

  /// Never returns if a signal has arrived. Call before reporting an error: Ctrl-C also reaches the servers, and the
  /// resulting errors are noise.
  static func blockIfInterrupted() {
    usleep(100_000)
    while hasSignalArrived.load(ordering: .sequentiallyConsistent) { sleep(1) }
  }
}
