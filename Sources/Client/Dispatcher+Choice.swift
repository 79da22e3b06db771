// Which endpoint gets a request: the healthy ones in turn or by preference, the others only when there is no better.

import NeedletailMessages

extension Dispatcher {
  /// Nil where nothing can be sent there now.
  func standing(_ at: Int) -> Standing? {
    guard slots[at].isOpen, isTrusted(at) else { return nil }
    let standing = checksHealth ? slots[at].health.standing : .healthy
    return standing == .healthy && !slots[at].isListed ? .reserve : standing
  }

  /// The connection for an operation, or without one for a stream. Starts to connect where that serves it or the next ones.
  func openSlot(endpoint: Int?, for operation: Operation? = nil, _ now: Instant) -> Int? {
    if let at = endpoint {
      dial(at, now)
      return slots[at].isOpen ? at : nil
    }
    return healthySlot(for: operation, now) ?? lastResort(slots.indices.map { (turn + $0) % slots.count }, now)
  }

  func healthySlot(for operation: Operation?, _ now: Instant) -> Int? {
    let (first, count) = (turn, slots.count)
    guard let skipped = slots.indices.first(where: { standing((first + $0) % count) == .healthy }) else { return nil }
    let next = (first + skipped) % count
    guard options.takesTurns else {
      turn = next
      return next
    }
    // Those that were skipped get their connections for a later turn. A preference needs to know them all.
    for step in 0..<(options.routing.hasPreference ? count : skipped) where slots[(first + step) % count].isListed {
      dial((first + step) % count, now)
    }
    if let operation, let at = preferredSlot(for: operation) { return at }
    turn = (next + 1) % slots.count
    return next
  }

  private func preferredSlot(for operation: Operation) -> Int? {
    guard operation.isSerializable ? options.routing.nearest : options.routing.preferLeader else { return nil }
    let healthy = slots.indices.filter { standing($0) == .healthy }
    guard operation.isSerializable else { return healthy.first { slots[$0].health.isLeader } }
    return healthy.min { slots[$0].health.roundTrip < slots[$1].health.roundTrip }
  }

  /// No endpoint is known to be healthy: tries one after the other, and then settles for the best there is.
  private func lastResort(_ order: [Int], _ now: Instant) -> Int? {
    func isAwaited(_ at: Int) -> Bool {
      slots[at].connection != nil && standing(at) == nil && now < slots[at].dialedAt + options.patience
    }
    if !order.contains(where: isAwaited) {
      for at in order where dial(at, now) { break }
    }
    // One that has failed before is dialed again and again, and would be waited for each time.
    guard !order.contains(where: { isAwaited($0) && slots[$0].failuresInRow == 0 }),
      let best = order.compactMap(standing).min(), let at = order.first(where: { standing($0) == best })
    else { return nil }
    turn = (at + 1) % slots.count
    return at
  }

  /// For work that needs a connection of its own: the endpoints, beginning with the one that a request would go to.
  func rankEndpoints(isSerializable: Bool, deadline: Instant, _ completion: @escaping ([Endpoint]) -> Void) {
    guard checksHealth else { return completion(slots.map(\.endpoint)) }
    weak var asked: Operation?
    let operation = Operation(.status, body: [], kind: .read, deadline: deadline) { [unowned self] _ in
      let order = slots.indices.map { ((asked?.slot ?? turn) + $0) % slots.count }
      completion(order.filter(isTrusted).map { slots[$0].endpoint })
    }
    operation.isSerializable = isSerializable
    asked = operation
    submit(operation)
  }
}
