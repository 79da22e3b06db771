// A map from IDs to values, whose contents can be handed to another thread in constant time.
//
// A copy of a Swift dictionary is also free, but the next change then copies all of it. Here a change copies one page.

struct PagedMap<Value: Sendable>: Sendable {
  typealias Entry = (id: Int64, value: Value)

  private static var pageSize: Int { 256 }

  /// All entries, in no particular order. Every page but the last is full, and none is empty.
  private(set) var pages: [[Entry]] = []
  private var positions: [Int64: Int] = [:]

  var count: Int { positions.count }

  private subscript(position position: Int) -> Entry {
    get { pages[position / Self.pageSize][position % Self.pageSize] }
    set { pages[position / Self.pageSize][position % Self.pageSize] = newValue }
  }

  subscript(id: Int64) -> Value? { positions[id].map { self[position: $0].value } }

  mutating func set(_ id: Int64, _ value: Value) {
    if let position = positions[id] { return self[position: position] = (id, value) }
    let position = count
    if position % Self.pageSize == 0 { pages.append([]) }
    pages[pages.count - 1].append((id, value))
    positions[id] = position
  }

  /// Does nothing if the ID is absent.
  mutating func update(_ id: Int64, _ change: (inout Value) -> Void) {
    if let position = positions[id] { change(&self[position: position].value) }
  }

  mutating func remove(_ id: Int64) -> Value? {
    guard let position = positions.removeValue(forKey: id) else { return nil }
    let removed = self[position: position].value
    let last = pages[pages.count - 1].removeLast()
    if count % Self.pageSize == 0 { pages.removeLast() }
    if last.id != id {
      self[position: position] = last
      positions[last.id] = position
    }
    return removed
  }
}
