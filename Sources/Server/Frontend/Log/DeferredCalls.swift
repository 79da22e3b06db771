// The records of a reactor's calls that another thread serves. A call's reply address has its record's number.
import NeedletailTransport

/// Records are written and read in place, because copying them would cost a put 1% of its instructions.
struct DeferredCalls {
  private struct Entry {
    /// A reply with a wrong number must not take another call's record. The generation is 0 in a free entry.
    var call: (slot: UInt32, generation: UInt32, stream: UInt32) = (0, 0, 0)
    var record = CallRecord()
  }

  /// A burst's memory is released when its last call has ended.
  private static var keptMax: Int { 4_096 }

  /// A number is an index plus one.
  private var entries: [Entry] = []
  private var free: [UInt32] = []

  /// The number that the next record gets. A handler needs the address before it is known to defer the call.
  var nextNumber: UInt32 { free.last ?? UInt32(entries.count + 1) }

  var count: Int { entries.count - free.count }

  /// The caller then overwrites all parts of the record.
  mutating func add(_ address: ReplyAddress) {
    assert(address.record == nextNumber)
    if free.popLast() == nil { entries.append(Entry()) }
    entries[Int(address.record) - 1].call = (address.slot, address.generation, address.stream)
  }

  func contains(_ address: ReplyAddress) -> Bool {
    let i = Int(address.record) - 1
    let isKnown = entries.indices.contains(i) && entries[i].call == (address.slot, address.generation, address.stream)
    assert(isKnown || address.record == 0, "a deferred call has lost its record")
    return isKnown
  }

  subscript(address: ReplyAddress) -> CallRecord {
    @inline(__always) _read { yield entries[Int(address.record) - 1].record }
    @inline(__always) _modify { yield &entries[Int(address.record) - 1].record }
  }

  mutating func remove(_ address: ReplyAddress) {
    entries[Int(address.record) - 1].call.generation = 0
    free.append(address.record)
    if count == 0, entries.count > Self.keptMax { (entries, free) = ([], []) }
  }
}
