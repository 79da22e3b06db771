// When a reactor has the leader asked for the reads that wait. A question costs two members about as much as a hundred gets.
//
// Few reads are asked for as soon as their batch ends. While many wait for their word, those that come meanwhile are put off until the
// many have been answered and a batch brings no more of their clients' next reads: then one question is for all. Nobody is put off for much longer than
// serving the many takes, which he would have to wait for anyway; where no word comes, the reactor's timer adds up to a millisecond.

struct ReadPacing {
  private static var many: Int { 32 }
  private static var pauseForRead_ns: UInt64 { 2_000 }
  private static var pauseMax_ns: UInt64 { 2_000_000 }

  /// The last ticket that was joined and is not asked for, and how many reads are not; 0: none.
  private var ticket: UInt64 = 0
  private var count = 0
  private var hasGrown = false
  /// The ticket of the many until they are served, else 0.
  private var crowd: UInt64 = 0
  /// Until when others are put off for them.
  private var due_ns: UInt64 = 0
  private var served: UInt64 = 0

  var isIdle: Bool { ticket | crowd == 0 }

  /// When the reactor is to end another batch at the latest.
  var wakeBy_ns: UInt64 { ticket == 0 ? .max : crowd == 0 ? 0 : due_ns }

  mutating func joined(_ ticket: UInt64, reads: Int) {
    self.ticket = ticket
    count += reads
    hasGrown = true
  }

  mutating func served(through granted: UInt64) {
    served = granted
    // Another reactor has asked.
    if ticket <= granted { (ticket, count) = (0, 0) }
  }

  /// A batch ends, whose answers have not left yet: the ticket to ask for now.
  mutating func endBatch(now_ns: UInt64) -> UInt64? {
    let isPutOff = now_ns < due_ns && (crowd != 0 || hasGrown)
    hasGrown = false
    if served >= crowd || !isPutOff { crowd = 0 }
    guard ticket != 0, !isPutOff else { return nil }
    if count >= Self.many {
      crowd = ticket
      due_ns = now_ns + min(UInt64(count) * Self.pauseForRead_ns, Self.pauseMax_ns)
    }
    defer { (ticket, count) = (0, 0) }
    return ticket
  }
}
