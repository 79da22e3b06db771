// The deadlines of one reactor's deferred calls. When one expires, the client gets an error regardless of the call's
// outcome.
//
// A call with a deadline takes a ticket, which travels in its reply address. The response returns the ticket and learns
// whether it is too late. An expired ticket stays allocated until then, so a response never matches another call's
// ticket. Taking and returning a ticket cost a few stores.
//
// Only a lower bound of the earliest deadline is kept, and the entries are scanned when it passes. If calls complete
// well before their deadlines, that is about once per timeout. A client could choose deadlines that expire
// continuously, so scans are separated by an interval proportional to the number of entries.
import NeedletailMessages

package struct CallDeadlines {
  private struct Entry {
    var address: ReplyAddress
    /// 0 if the entry is free or expired.
    var at_ns: UInt64
    var isExpired = false
  }

  /// A ticket is an index into this array plus one; 0 means no ticket.
  private var entries: [Entry] = []
  private var free: [UInt32] = []
  /// No call expires before this time.
  package private(set) var next_ns = UInt64.max
  /// The earliest time for the next scan. The interval exceeds the cost of a scan.
  private var nextScanAllowed_ns: UInt64 = 0
  private static let scanPausePerEntry_ns: UInt64 = 50

  package init() {}

  /// When `takeExpired` should next be called. With 100,000 calls, this is up to 5 ms after a deadline.
  package var lookBy_ns: UInt64 { max(next_ns, nextScanAllowed_ns) }

  /// The number of allocated tickets.
  package var count: Int { entries.count - free.count }

  /// Returns the call's ticket, which its reply address must carry.
  package mutating func begin(_ address: ReplyAddress, at_ns: UInt64) -> UInt32 {
    next_ns = min(next_ns, at_ns)
    let entry = Entry(address: address, at_ns: max(at_ns, 1))
    if let place = free.popLast() {
      entries[Int(place)] = entry
      return place + 1
    }
    entries.append(entry)
    return UInt32(entries.count)
  }

  /// Releases a ticket. False if the call has expired, in which case the client already has its error.
  package mutating func end(_ ticket: UInt32) -> Bool {
    let place = Int(ticket) - 1
    guard entries.indices.contains(place) else { return true }
    let isExpired = entries[place].isExpired
    entries[place].isExpired = false
    entries[place].at_ns = 0
    free.append(UInt32(place))
    return !isExpired
  }

  /// The calls that have expired since the last scan.
  package mutating func takeExpired(now_ns: UInt64) -> [ReplyAddress] {
    guard now_ns >= next_ns else { return [] }
    next_ns = .max
    nextScanAllowed_ns = now_ns &+ UInt64(entries.count) * CallDeadlines.scanPausePerEntry_ns
    var expired: [ReplyAddress] = []
    for place in entries.indices where entries[place].at_ns != 0 {
      if entries[place].at_ns <= now_ns {
        entries[place].at_ns = 0
        entries[place].isExpired = true
        expired.append(entries[place].address)
      } else {
        next_ns = min(next_ns, entries[place].at_ns)
      }
    }
    return expired
  }
}
