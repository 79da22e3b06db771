// Endpoint selection: round-robin or by preference among the healthy endpoints. The others are a last resort.

import NeedletailMessages

extension Dispatcher {
  /// Nil if the slot cannot accept requests now.
  func standing(_ at: Int) -> Standing? {
    guard slots[at].isOpen, isTrusted(at) else { return nil }
    let standing = checksHealth ? slots[at].health.standing : .healthy
    return standing == .healthy && !slots[at].isListed ? .reserve : standing
  }

  /// Selects the slot for `operation`, or for a stream if that is nil. Dials endpoints that this or a later request
  /// needs.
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
    // Dial the skipped endpoints for later rounds. A routing preference needs a connection to every endpoint.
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

  /// Used when no endpoint is known to be healthy. Dials the endpoints one by one, then selects the best available.
  private func lastResort(_ order: [Int], _ now: Instant) -> Int? {
    func isAwaited(_ at: Int) -> Bool {
      slots[at].connection != nil && standing(at) == nil && now < slots[at].dialedAt + options.patience
    }
    if !order.contains(where: isAwaited) {
      for at in order where dial(at, now) { break }
    }
    // Do not wait for an endpoint that has already failed: each redial would delay requests again.
    guard !order.contains(where: { isAwaited($0) && slots[$0].consecutiveFailures == 0 }),
      let best = order.compactMap(standing).min(), let at = order.first(where: { standing($0) == best })
    else { return nil }
    turn = (at + 1) % slots.count
    return at
  }

  /// Orders the endpoints for work that needs a dedicated connection. The first is the one that a request would use.
  func rankEndpoints(isSerializable: Bool, deadline: Instant, _ completion: @escaping ([Endpoint]) -> Void) {
    guard checksHealth else { return completion(slots.filter { !$0.isDraining }.map(\.endpoint)) }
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
