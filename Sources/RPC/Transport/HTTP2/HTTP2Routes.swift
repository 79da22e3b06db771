// An immutable hash table from request paths to routes. A path is looked up in place in the header field, without a
// copy.
import Glibc

/// A trivial handle; call `free` once.
package struct HTTP2Routes {
  private struct Slot {
    var path: UnsafeMutablePointer<UInt8>?
    var count = 0
    var route = HTTP2Route()
  }

  private let slots: UnsafeMutablePointer<Slot>
  private let capacity: Int

  package init(_ routes: [(path: String, route: HTTP2Route)]) {
    var capacity = 16
    while capacity < routes.count * 4 { capacity *= 2 }
    self.capacity = capacity
    slots = .allocate(capacity: capacity)
    slots.initialize(repeating: Slot(), count: capacity)
    for (path, route) in routes { add(Array(path.utf8), route) }
  }

  private func add(_ path: [UInt8], _ route: HTTP2Route) {
    let copy = UnsafeMutablePointer<UInt8>.allocate(capacity: max(1, path.count))
    copy.initialize(from: path, count: path.count)
    var at = hash(UnsafeRawPointer(copy), path.count)
    while slots[at].path != nil { at = (at + 1) & (capacity - 1) }
    slots[at] = Slot(path: copy, count: path.count, route: route)
  }

  /// Hashes only the length and the last bytes, which are what distinguishes methods.
  @inline(__always)
  private func hash(_ path: UnsafeRawPointer, _ count: Int) -> Int {
    var value = UInt(bitPattern: count)
    var at = max(0, count &- 12)
    while at < count {
      value = value &* 31 &+ UInt(path.load(fromByteOffset: at, as: UInt8.self))
      at &+= 1
    }
    return Int(bitPattern: value & UInt(bitPattern: capacity &- 1))
  }

  /// Returns route number 0 for an unknown path.
  package func find(_ path: UnsafeRawPointer, _ count: Int) -> HTTP2Route {
    var at = hash(path, count)
    while let candidate = slots[at].path {
      if slots[at].count == count, memcmp(candidate, path, count) == 0 { return slots[at].route }
      at = (at &+ 1) & (capacity &- 1)
    }
    return HTTP2Route()
  }

  package func free() {
    for i in 0..<capacity { slots[i].path?.deallocate() }
    slots.deallocate()
  }
}

/// The destination of a request path.
package struct HTTP2Route {
  /// The frontend's number for the route; 0 for an unknown path.
  package var number: UInt16 = 0
  /// Whether messages are served as they arrive, instead of when the client ends the request.
  package var isStream = false
  /// Whether the responder has its own backpressure, and stops sending while the client does not read. A stream can
  /// also set this in its own copy of the route.
  package var hasBudget = false

  package init() {}

  package init(number: UInt16, isStream: Bool, hasBudget: Bool) {
    self.number = number
    self.isStream = isStream
    self.hasBudget = hasBudget
  }
}
