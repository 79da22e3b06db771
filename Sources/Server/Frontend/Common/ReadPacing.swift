// Decides when a reactor requests ReadIndex for its waiting reads. A request costs two members about as much as a
// hundred gets.
//
// For a few reads, ReadIndex is requested when their batch ends. While a large group of reads waits, the request for
// new reads is deferred until the group has been served and a batch brings no further reads. One request then covers
// all the new reads. They are deferred little longer than serving the group takes, and they would have to wait for the
// group anyway. If no confirmation arrives, the reactor's timer adds up to a millisecond.

struct ReadPacing {
  private static var many: Int { 32 }
  private static var delayPerRead_ns: UInt64 { 2_000 }
  private static var pauseMax_ns: UInt64 { 2_000_000 }

  /// The latest ticket that reads have joined but that is not yet requested, or 0, and the number of such reads.
  private var ticket: UInt64 = 0
  private var count = 0
  private var hasGrown = false
  /// The ticket of the large group until it is served; otherwise 0.
  private var crowd: UInt64 = 0
  /// The latest time until which other reads are deferred.
  private var due_ns: UInt64 = 0
  private var served: UInt64 = 0

  var isIdle: Bool { ticket | crowd == 0 }

  /// The latest time at which the reactor must end another batch.
  var wakeBy_ns: UInt64 { ticket == 0 ? .max : crowd == 0 ? 0 : due_ns }

  mutating func joined(_ ticket: UInt64, reads: Int) {
    self.ticket = ticket
    count += reads
    hasGrown = true
  }

  mutating func served(through granted: UInt64) {
    served = granted
    // Drop the pending ticket if another reactor's request has already had it confirmed.
    if ticket <= granted { (ticket, count) = (0, 0) }
  }

  /// Call at the end of a batch, before its responses are sent. Returns the ticket to request now, if any.
  mutating func endBatch(now_ns: UInt64) -> UInt64? {
    let isDelayed = now_ns < due_ns && (crowd != 0 || hasGrown)
    hasGrown = false
    if served >= crowd || !isDelayed { crowd = 0 }
    guard ticket != 0, !isDelayed else { return nil }
    if count >= Self.many {
      crowd = ticket
      due_ns = now_ns + min(UInt64(count) * Self.delayPerRead_ns, Self.pauseMax_ns)
    }
    defer { (ticket, count) = (0, 0) }
    return ticket
  }
}
