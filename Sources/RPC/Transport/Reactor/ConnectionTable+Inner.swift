// Inner connections: records without a socket, each carried by a stream of another connection. They have slots, so responses from
// other threads find them, and the limits on connections and memory apply to them. The handler moves their bytes.

extension ConnectionTable {
  /// Opens an inner connection that `outer` carries. Nil during shutdown, if the reactor has no free slot, or if the
  /// client's address is at its connection limit.
  package mutating func openInner(of outer: ConnectionPointer) -> ConnectionPointer? {
    guard !slots.isFull, !isStopping, group.reserve(index, limit: capacity) else { return nil }
    guard admit(outer.pointee.source) else {
      group.release(index)
      return nil
    }
    let isOverLimit = count >= limits.connections
    let (slot, generation) = slots.occupy()
    let inner = slots[slot]
    inner.initialize(to: ReactorConnection(descriptor: -1, slot: slot, generation: generation, limits: limits))
    inner.pointee.flags.insert(isOverLimit ? [.inner, .overLimit] : .inner)
    (inner.pointee.source, inner.pointee.outer) = (outer.pointee.source, outer)
    inner.pointee.client.name.address = outer.pointee.client.name.address
    outer.pointee.innerCount += 1
    return inner
  }

  /// Charges the connection's buffers to the memory budget. False while it must not be given more request bytes.
  package mutating func mayFeed(inner: ConnectionPointer, hasInput: Bool) -> Bool {
    if hasInput { inner.pointee.flags.insert(.readable) } else { inner.pointee.flags.remove(.readable) }
    updateMemoryCharge(inner)
    return !inner.pointee.flags.contains(.crowded)
  }

  /// Closes an inner connection. The reactor calls the handler's `closed` at the end of the batch.
  package mutating func end(inner: ConnectionPointer) { kill(inner) }

  /// Replaces the transport's flush for a touched inner connection: schedules a handler call for the outer connection.
  @inline(never)
  mutating func passToOuter(_ inner: ConnectionPointer) {
    if inner.pointee.output.isRejected || inner.pointee.flags.contains(.broken) { inner.pointee.die() }
    if inner.pointee.phase == .dead { bury(inner) }
    guard let outer = inner.pointee.outer, outer.pointee.phase != .dead else { return }
    outer.pointee.scheduleWork()
    touch(outer)
  }

  mutating func killInnerConnections(of outer: ConnectionPointer) {
    var slot = 0
    while let inner = occupied(from: &slot) {
      guard inner.pointee.outer == outer else { continue }
      inner.pointee.outer = nil
      kill(inner)
    }
  }
}
