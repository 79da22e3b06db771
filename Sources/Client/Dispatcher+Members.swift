// Following the cluster's membership. The endpoints that were given keep their slots, because callers name them by index;
// those that members advertise come and go behind them.

import NeedletailMessages

extension Dispatcher {
  /// A server's answer must not make the client open connections without bound.
  private static let advertisedMax = 64

  /// It was advertised once, and is not now.
  func isRetired(_ at: Int) -> Bool { at >= givenCount && !slots[at].isListed }

  /// An advertised address, `localhost` above all, may lead to another cluster from where this client is.
  func isTrusted(_ at: Int) -> Bool {
    at < givenCount || (slots[at].isListed && slots[at].health.clusterID == clusterID)
  }

  func syncMembers(_ now: Instant) {
    guard let interval = options.routing.syncEvery, syncAt <= now else { return }
    syncAt = .never
    let body = MemberListRequest(linearizable: true).encoded()
    submit(
      Operation(.memberList, body: body, kind: .read, deadline: now + .seconds(5)) { [unowned self] result in
        syncAt = .now + max(interval, .milliseconds(100))
        if let answer = try? result.get().withUnsafeBytes({ try MemberResponse($0) }) { follow(answer) }
      })
  }

  private func follow(_ answer: MemberResponse) {
    let urls = answer.members.filter { !$0.isLearner }.flatMap(\.clientURLs)
    let advertised = urls.prefix(Dispatcher.advertisedMax).compactMap(endpoint(advertisedAs:))
    guard !advertised.isEmpty else { return }
    clusterID = answer.header.clusterID
    for at in slots.indices { slots[at].isListed = advertised.contains(where: slots[at].leads(to:)) }
    for endpoint in advertised where !slots.contains(where: { $0.leads(to: endpoint) }) {
      if let free = slots.indices.first(where: { isRetired($0) && slots[$0].connection == nil }) {
        slots[free] = Slot(endpoint: endpoint)
      } else {
        slots.append(Slot(endpoint: endpoint))
      }
    }
  }

  /// Nil for what is no address, and for a plain one where the client uses TLS.
  private func endpoint(advertisedAs url: String) -> Endpoint? {
    guard let endpoint = try? Endpoint(url).called(by: slots[0].endpoint.identity) else { return nil }
    guard let security = slots[..<givenCount].compactMap(\.endpoint.security).first else { return endpoint }
    return endpoint.scheme == .secure ? endpoint.secured(by: security) : nil
  }
}

extension Dispatcher.Slot {
  fileprivate func leads(to other: Endpoint) -> Bool {
    endpoint.address == other.address && (endpoint.security == nil) == (other.security == nil)
  }
}
