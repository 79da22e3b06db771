// Inner connections: records without a socket, each carried by a stream of another connection. They have slots, so responses from
// other threads find them, and the limits on connections and memory apply to them. The handler moves their bytes.

extension ConnectionTable {
  /// Nil if the reactor or the client's address has all the connections that it may have.
  package mutating func openInner(of outer: ConnectionPointer) -> ConnectionPointer? {
    guard count < capacity, !isStopping, group.reserve(index, limit: capacity) else { return nil }
    guard admit(outer.pointee.source) else {
      group.release(index)
      return nil
    }
    let isOverLimit = count >= limits.connections
    let (slot, generation) = occupy()
    let inner = self[slot]
    inner.initialize(to: ReactorConnection(descriptor: -1, slot: slot, generation: generation, limits: limits))
    inner.pointee.flags.insert(isOverLimit ? [.inner, .overLimit] : .inner)
    (inner.pointee.source, inner.pointee.outer) = (outer.pointee.source, outer)
    outer.pointee.innerCount += 1
    return inner
  }

  /// Counts its buffers against the memory budget. False while it must not be given more of its request.
  package mutating func mayFeed(inner: ConnectionPointer) -> Bool {
    weigh(inner)
    return !inner.pointee.flags.contains(.crowded)
  }

  /// The handler's `closed` follows at the end of the batch.
  package mutating func end(inner: ConnectionPointer) { kill(inner) }

  /// Takes the transport's place for an inner connection that was touched: the handler is called for the outer one.
  @inline(never)
  mutating func passToOuter(_ inner: ConnectionPointer) {
    if inner.pointee.output.isRefused || inner.pointee.flags.contains(.broken) { inner.pointee.die() }
    if inner.pointee.phase == .dead { bury(inner) }
    guard let outer = inner.pointee.outer, outer.pointee.phase != .dead else { return }
    outer.pointee.workOn()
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
