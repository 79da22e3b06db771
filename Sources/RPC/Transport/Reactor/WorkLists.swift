// The connections that need work at the end of a batch or in the next one. A flag of the connection mirrors its
// membership of a list, so that it is in each list at most once.

struct WorkLists {
  private var touched: SlotStack
  private var resumed: SlotStack
  private var drained: SlotStack
  /// No flag mirrors this list, because the transport adds a dead connection only once.
  private var dead: SlotStack

  init(capacity: Int) {
    touched = SlotStack(capacity: capacity)
    resumed = SlotStack(capacity: capacity)
    drained = SlotStack(capacity: capacity)
    dead = SlotStack(capacity: capacity)
  }

  func free() { for list in [touched, resumed, drained, dead] { list.free() } }

  var resumedCount: Int { resumed.count }

  @inline(__always)
  mutating func addTouched(_ connection: ConnectionPointer) { Self.add(connection, to: &touched, .touched) }
  mutating func addResumed(_ connection: ConnectionPointer) { Self.add(connection, to: &resumed, .resumed) }
  mutating func addDrained(_ connection: ConnectionPointer) { Self.add(connection, to: &drained, .drained) }

  mutating func addDead(_ connection: ConnectionPointer) {
    assert(connection.pointee.flags.contains(.dead))
    dead.push(connection.pointee.slot)
  }

  @inline(__always)
  mutating func takeTouched(_ slots: borrowing ConnectionSlots) -> ConnectionPointer? {
    Self.take(from: &touched, slots, clearing: [.touched, .idle])
  }

  @inline(__always)
  mutating func takeResumed(_ slots: borrowing ConnectionSlots) -> ConnectionPointer? {
    Self.take(from: &resumed, slots, clearing: [.resumed, .working])
  }

  @inline(__always)
  mutating func takeDrained(_ slots: borrowing ConnectionSlots) -> ConnectionPointer? {
    Self.take(from: &drained, slots, clearing: .drained)
  }

  @inline(__always)
  mutating func takeDead(_ slots: borrowing ConnectionSlots) -> ConnectionPointer? {
    guard let slot = dead.pop() else { return nil }
    // A record must not be in another list when it is freed.
    if slots[slot].pointee.flags.contains(.resumed) { resumed.remove(slot) }
    return slots[slot]
  }

  func checkInvariants(capacity: Int) {
    assert(max(touched.count, resumed.count, drained.count, dead.count) <= capacity)
  }

  @inline(__always)
  private static func add(_ connection: ConnectionPointer, to list: inout SlotStack, _ flag: ConnectionFlags) {
    if connection.pointee.flags.contains(flag) { return }
    connection.pointee.flags.insert(flag)
    list.push(connection.pointee.slot)
  }

  @inline(__always)
  private static func take(
    from list: inout SlotStack, _ slots: borrowing ConnectionSlots, clearing flags: ConnectionFlags
  ) -> ConnectionPointer? {
    guard let slot = list.pop() else { return nil }
    let connection = slots[slot]
    connection.pointee.flags.remove(flags)
    return connection
  }
}
