// Opening runs lazy initializers and instantiates types. A child that was forked in the middle of one could never open a
// database, so `fork` waits for the opens of other threads.

import CNeedletail

/// Makes `fork` wait from `delay` until `allow`. Calls nest. There is no generic wrapper that takes a closure, because
/// the runtime would instantiate its types before forks are delayed.
package enum Forks {
  package static func delay() { nt_delay_forks() }

  package static func allow() { nt_allow_forks() }
}
