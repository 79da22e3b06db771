// A FIFO queue of stream messages that have reached the reactor but are not yet in their connections' buffers.
import NeedletailServices

struct DeliveryQueue {
  /// How long one turn of the loop may spend on this queue.
  static let turn_ns: UInt64 = 2_000_000

  private var deliveries: [StreamDelivery] = []
  /// The position of the next message: a delivery, and an item within it.
  private var first = 0
  private var item = 0

  var isEmpty: Bool { deliveries.isEmpty }

  mutating func append(_ delivery: StreamDelivery) { if !delivery.items.isEmpty { deliveries.append(delivery) } }

  /// The next run of items for one stream. A stream's items are usually consecutive.
  mutating func next() -> (StreamDelivery, Range<Int>)? {
    guard first < deliveries.count else { return nil }
    let delivery = deliveries[first]
    let (start, items) = (item, delivery.items)
    repeat { item += 1 } while item < items.count && items[item].stream === items[start].stream
    let end = item
    if end == items.count { drop() }
    return (delivery, start..<end)
  }

  private mutating func drop() {
    item = 0
    first += 1
    guard first == deliveries.count || first >= 64 else { return }
    deliveries.removeFirst(first)
    first = 0
  }
}
