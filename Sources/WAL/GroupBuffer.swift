// Assembles and seals the records of one group.
import Glibc

/// An aligned buffer in which one group is assembled, and from which it is written.
///
/// A group is bound to its log position only when it is sealed. Until then its records have no chain or header
/// checksum, so switching segments in between costs nothing.
final class GroupBuffer {
  /// The buffer's index among the log's buffers. It also identifies the buffer's write in flight.
  let slot: Int
  let memory: UnsafeMutableRawBufferPointer
  /// Replaces `memory` for a group whose single record does not fit in it.
  @exclusivity(unchecked) private var large: UnsafeMutableRawBufferPointer?
  @exclusivity(unchecked) private(set) var used = GroupHeader.size
  @exclusivity(unchecked) private(set) var records = 0
  /// `memory` is all zeros from this offset on, so a small group need not clear a whole block of padding.
  @exclusivity(unchecked) private var zerosStart = 0

  init(slot: Int, capacity: Int) {
    self.slot = slot
    memory = .allocate(byteCount: capacity, alignment: blockSize)
    memory.initializeMemory(as: UInt8.self, repeating: 0)
  }

  deinit {
    large?.deallocate()
    memory.deallocate()
  }

  var isEmpty: Bool { records == 0 }
  var span: Int { roundUp(used, blockSize) }

  /// Whether a record of `size` bytes, including its header, fits within the configured group size.
  func hasRoom(_ size: Int) -> Bool { used + size <= memory.count }

  private var current: UnsafeMutableRawBufferPointer { large ?? memory }

  /// Adds a record. Only an empty group accepts a record that does not fit in the buffer.
  func append(kind: RecordHeader.Kind, index: UInt64, term: UInt64, payload: UnsafeRawBufferPointer) {
    let size = RecordHeader.recordSize(payload.count)
    if !hasRoom(size) {
      precondition(isEmpty && large == nil, "a large record needs a group of its own")
      large = .allocate(byteCount: roundUp(used + size, blockSize), alignment: blockSize)
    }
    guard let p = current.baseAddress.map({ $0 + used }) else { return }
    RecordHeader.put(p, kind: kind, index: index, term: term, payload: payload)
    if let source = payload.baseAddress, payload.count > 0 {
      (p + RecordHeader.size).copyMemory(from: source, byteCount: payload.count)
    }
    let written = RecordHeader.size + payload.count
    memset(p + written, 0, size - written)
    used += size
    if large == nil { zerosStart = max(zerosStart, used) }
    records += 1
  }

  /// Fills in the fields that depend on the group's position. Returns the bytes to write and the chain value after the
  /// last record.
  func seal(at position: LogPosition, durable: LogPosition, last: LogMark, chain: UInt32, salt: UInt32)
    -> (bytes: UnsafeRawBufferPointer, chain: UInt32)
  {
    guard let base = current.baseAddress else { return (UnsafeRawBufferPointer(start: nil, count: 0), chain) }
    var link = chain
    var at = GroupHeader.size
    while at < used {
      link = RecordHeader.seal(base + at, chain: link, salt: salt)
      at += RecordHeader.recordSize(Int(UnsafeRawPointer(base).u32(at + 8)))
    }
    GroupHeader(position: position, length: used, records: records, durable: durable, last: last, chain: chain)
      .put(base, salt: salt)
    memset(base + used, 0, (large == nil ? max(used, zerosStart) : span) - used)
    if large == nil { zerosStart = used }
    return (UnsafeRawBufferPointer(start: base, count: span), link)
  }

  /// The bytes that `seal` returned. Valid until `reset`.
  var sealed: UnsafeRawBufferPointer { UnsafeRawBufferPointer(rebasing: current.prefix(span)) }

  func reset() {
    large?.deallocate()
    large = nil
    used = GroupHeader.size
    records = 0
  }
}
