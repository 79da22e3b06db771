// The records of a reactor's connections, indexed by slot. A record never moves. A slot's generation changes whenever
// the slot is reused, so that a late event or response cannot reach another connection.

import Glibc

@usableFromInline
struct ConnectionSlots {
  /// Slot and generation are packed into one word. The mask leaves its top bits free for the transports' tags.
  static var generationMask: UInt32 { 0x0fff_ffff }

  let capacity: Int
  /// The number of occupied slots.
  @usableFromInline private(set) var count = 0
  /// Slots [0, used) have been occupied at least once. Each is either live or vacant.
  private var used = 0
  private let records: UnsafeMutablePointer<ReactorConnection>
  private let generations: UnsafeMutablePointer<UInt32>
  private let live: UnsafeMutablePointer<Bool>
  private var vacant: SlotStack

  init(capacity: Int) {
    self.capacity = capacity
    records = Self.reserveRecords(capacity)
    generations = .allocate(capacity: capacity)
    generations.initialize(repeating: 0, count: capacity)
    live = .allocate(capacity: capacity)
    live.initialize(repeating: false, count: capacity)
    vacant = SlotStack(capacity: capacity)
  }

  /// Most records are never used. Memory from `malloc` could get huge pages, and so cost each reactor 2 MiB or more.
  private static func reserveRecords(_ capacity: Int) -> UnsafeMutablePointer<ReactorConnection> {
    let bytes = recordBytes(capacity)
    guard let memory = mmap(nil, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0),
      memory != MAP_FAILED
    else { fatalError("out of memory for \(capacity) connections") }
    madvise(memory, bytes, MADV_NOHUGEPAGE)
    return memory.bindMemory(to: ReactorConnection.self, capacity: capacity)
  }

  private static func recordBytes(_ capacity: Int) -> Int { max(1, capacity) * MemoryLayout<ReactorConnection>.stride }

  func free() {
    munmap(records, Self.recordBytes(capacity))
    generations.deallocate()
    live.deallocate()
    vacant.free()
  }

  var isFull: Bool { count >= capacity }

  @inline(__always) subscript(slot: UInt32) -> ConnectionPointer { records + Int(slot) }

  /// The connection in the slot, if its generation still matches.
  @inline(__always)
  func find(slot: UInt32, generation: UInt32) -> ConnectionPointer? {
    guard slot < UInt32(used), live[Int(slot)], generations[Int(slot)] == generation else { return nil }
    return self[slot]
  }

  /// The first connection at or after `slot`. Advances `slot` past it.
  func occupied(from slot: inout Int) -> ConnectionPointer? {
    while slot < used {
      slot += 1
      if live[slot - 1] { return records + slot - 1 }
    }
    return nil
  }

  func forEach(_ body: (ConnectionPointer) -> Void) {
    for slot in 0..<used where live[slot] { body(records + slot) }
  }

  /// Takes a free slot, whose record the caller initializes.
  mutating func occupy() -> (slot: UInt32, generation: UInt32) {
    assert(!isFull)
    let slot = vacant.pop().map { Int($0) } ?? used
    used = max(used, slot + 1)
    generations[slot] = (generations[slot] &+ 1) & Self.generationMask
    live[slot] = true
    count += 1
    checkInvariants()
    return (UInt32(slot), generations[slot])
  }

  /// Deinitializes the record and frees its slot.
  mutating func vacate(_ connection: ConnectionPointer) {
    let slot = connection.pointee.slot
    assert(live[Int(slot)])
    connection.deinitialize(count: 1)
    live[Int(slot)] = false
    vacant.push(slot)
    count -= 1
    checkInvariants()
  }

  private func checkInvariants() { assert(count + vacant.count == used && used <= capacity) }
}
