// Endpoint discovery from the member list. The configured endpoints keep their slots, because callers refer to them by
// index. Advertised endpoints use the slots after them.

import NeedletailMessages

extension Dispatcher {
  /// A member list must not make the client open an unbounded number of connections.
  private static let advertisedMax = 64

  /// The endpoint is no longer advertised, or the slot holds a draining connection.
  func isRetired(_ at: Int) -> Bool { at >= configuredCount && !slots[at].isListed }

  /// An advertised address, especially `localhost`, may lead to a different cluster from this client's host.
  func isTrusted(_ at: Int) -> Bool {
    at < configuredCount || (slots[at].isListed && slots[at].health.clusterID == clusterID)
  }

  func syncMembers(_ now: Instant) {
    guard let interval = options.routing.syncEvery, syncAt <= now else { return }
    syncAt = .never
    let body = MemberListRequest(linearizable: true).encoded()
    submit(
      Operation(.memberList, body: body, kind: .read, deadline: now + .seconds(5)) { [unowned self] result in
        syncAt = .now + max(interval, .milliseconds(100))
        if let response = try? result.get().withUnsafeBytes({ try MemberResponse($0) }) { follow(response) }
      })
  }

  private func follow(_ response: MemberResponse) {
    let urls = response.members.filter { !$0.isLearner }.flatMap(\.clientURLs)
    let advertised = urls.prefix(Dispatcher.advertisedMax).compactMap(endpoint(advertisedAs:))
    guard !advertised.isEmpty else { return }
    clusterID = response.header.clusterID
    for at in slots.indices where !slots[at].isDraining {
      slots[at].isListed = advertised.contains(where: slots[at].leads(to:))
    }
    for endpoint in advertised where !slots.contains(where: { $0.leads(to: endpoint) }) {
      store(Slot(endpoint: endpoint))
    }
  }

  /// Adds a slot, in the place of an unused retired one if possible, and returns its index.
  @discardableResult
  func store(_ slot: Slot) -> Int {
    let at = slots.indices.first { isRetired($0) && slots[$0].connection == nil } ?? slots.count
    if at == slots.count { slots.append(slot) } else { slots[at] = slot }
    return at
  }

  /// Nil if the URL is invalid, or if it is plaintext and the client uses TLS.
  private func endpoint(advertisedAs url: String) -> Endpoint? {
    guard let endpoint = try? Endpoint(url).called(by: slots[0].endpoint.identity) else { return nil }
    guard let security = slots[..<configuredCount].compactMap(\.endpoint.security).first else { return endpoint }
    return endpoint.scheme == .secure ? endpoint.secured(by: security) : nil
  }
}

extension Dispatcher.Slot {
  fileprivate func leads(to other: Endpoint) -> Bool {
    endpoint.address == other.address && (endpoint.security == nil) == (other.security == nil)
  }
}
