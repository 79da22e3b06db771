// Lists open read transactions for diagnostics.

import Glibc

extension Database {
  /// The transactions of this `Database` and of the shared reader table. Does not wait for the writer.
  package var readTransactions: [(process: Int32, transaction: UInt64)] {
    // A follower's own slots are in the shared table.
    var found = mode.follows ? [] : readers.pinned().map { (process: getpid(), transaction: $0) }
    if let participant = readers.participant {
      participant.forEachPin {
        found.append((participant.memory.process(ofBlock: $0 / SharedMemory.blockSlots).pid, $1))
      }
    }
    return found
  }
}
