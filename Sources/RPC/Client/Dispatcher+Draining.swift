// Connections on which the server has sent a GOAWAY, as proxies do after a number of requests.
//
// Such a connection moves to a retired slot, where its calls and streams finish. Its endpoint can then connect again at
// once.

import NeedletailMessages

extension Dispatcher {
  /// Called after the slot's responses have been handled.
  func drain(_ at: Int) {
    guard let connection = slots[at].connection, connection.isDraining else { return }
    let isUnused = slots[at].inFlight.isEmpty && slots[at].streams.isEmpty
    if slots[at].isDraining {
      if isUnused { slots[at].connection = nil }
      return
    }
    // A login or a probe may have been the last accepted request. The next connection needs its result.
    guard connection.isReady, slots[at].health.probe == nil else { return }
    if !isUnused { setAside(at) }
    slots[at].connection = nil
    slots[at].keepsHealth = true
  }

  private func setAside(_ at: Int) {
    var slot = Slot(endpoint: slots[at].endpoint, connection: slots[at].connection)
    (slot.isListed, slot.isDraining) = (false, true)
    swap(&slot.inFlight, &slots[at].inFlight)
    swap(&slot.streams, &slots[at].streams)
    let place = store(slot)
    for call in slot.streams.values { call.place?.slot = place }
  }
}
