// Code that runs for the first time calls lazy initializers and instantiates types, under locks of the Swift runtime. A
// child that was forked meanwhile would wait for these locks forever. So `fork` waits while another thread opens, begins
// or ends an update, syncs or closes.
//
// A waiting `fork` blocks `delay`, and may come from inside an update. So `delay` follows the role and precedes the
// database's other locks, and no thread waits for the role or the turn before `allow`.

import CNeedletail

/// Makes `fork` wait from `delay` until `allow`. Calls nest. There is no generic wrapper that takes a closure, because
/// the runtime would instantiate its types before forks are delayed.
package enum Forks {
  package static func delay() { nt_delay_forks() }

  /// As `delay`, but returns false instead of waiting. It may follow any lock.
  static func tryDelay() -> Bool { nt_try_delay_forks() == 0 }

  package static func allow() { nt_allow_forks() }
}
