// The records of a reactor's calls that another thread serves. A call's reply address has its record's number.
import NeedletailTransport

struct DeferredCalls {
  private struct Entry {
    /// A reply with a wrong number must not take another call's record. The generation is 0 in a free entry.
    var call: (slot: UInt32, generation: UInt32, stream: UInt32)
    var record: CallRecord
  }

  /// A burst's memory is released when its last call has ended.
  private static var keptMax: Int { 4_096 }

  /// A number is an index plus one.
  private var entries: [Entry] = []
  private var free: [UInt32] = []

  /// The number that the next record gets. A handler needs the address before it is known to defer the call.
  var nextNumber: UInt32 { free.last ?? UInt32(entries.count + 1) }

  var count: Int { entries.count - free.count }

  mutating func add(_ record: CallRecord, for address: ReplyAddress) {
    assert(address.record == nextNumber)
    let entry = Entry(call: (address.slot, address.generation, address.stream), record: record)
    if let number = free.popLast() { entries[Int(number) - 1] = entry } else { entries.append(entry) }
  }

  /// For a read whose pages do not stay in memory. Its time on the other thread is mostly the disk's.
  mutating func noteWaitForDisk(_ address: ReplyAddress) {
    entries[Int(address.record) - 1].record.past.awaited = .disk
  }

  mutating func take(_ address: ReplyAddress) -> CallRecord? {
    let i = Int(address.record) - 1
    guard entries.indices.contains(i), entries[i].call == (address.slot, address.generation, address.stream) else {
      assert(address.record == 0, "a deferred call has lost its record")
      return nil
    }
    let record = entries[i].record
    entries[i].call.generation = 0
    free.append(address.record)
    if count == 0, entries.count > Self.keptMax { (entries, free) = ([], []) }
    return record
  }
}
