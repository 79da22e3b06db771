// A tree and its model, for the tests of lookups.

@testable import NeedletailBackend

/// A tree whose keys share long parts, are prefixes of each other, end in 0x00 or 0xff, or exceed a page's limit.
struct TiedTree {
  typealias Entries = [[UInt8]: [UInt8]]

  let directory: TemporaryDirectory
  let database: Database
  private(set) var tree: TreeID
  var entries = Entries()
  var keys: [[UInt8]] = []
  var random: SeededGenerator

  init(pageSize: Int, seed: UInt64) throws {
    directory = try TemporaryDirectory()
    database = try Database.open(directory.file("db"), options(pageSize: pageSize))
    tree = try database.write { try $0.openTree("t") }
    random = SeededGenerator(seed)
    let prefix = [UInt8](repeating: 47, count: [0, 3, 21][Int(seed % 3)])
    for _ in 0..<1500 { keys.append(prefix + newKey()) }
    try edit(1500)
  }

  /// Another tree of the same database, with the same possible keys.
  func sibling(named name: String) throws -> TiedTree {
    var other = self
    (other.tree, other.entries) = (try database.write { try $0.openTree(name) }, [:])
    try other.edit(1500)
    return other
  }

  private mutating func newKey() -> [UInt8] {
    var key: [UInt8] = []
    for _ in 0...random.below(5) {
      key += repeatElement([0, 97, 255][random.below(3)], count: [1, 2, 8, 9, 19][random.below(5)])
    }
    guard random.below(100) == 0 else { return key }
    return key + repeatElement(1, count: max(0, database.geometry.keyMax - key.count - 24 + random.below(48)))
  }

  mutating func edit(_ count: Int) throws {
    let pageSize = database.geometry.pageSize
    try database.write { batch in
      for _ in 0..<count {
        let key = keys[random.below(keys.count)]
        let length = random.below(random.below(100) == 0 ? pageSize : random.below(2) == 0 ? 3 : pageSize / 32)
        entries[key] = random.below(5) == 0 ? nil : [UInt8](repeating: UInt8(random.below(256)), count: length)
        if let value = entries[key] { try batch.put(tree, key, value) } else { _ = try batch.delete(tree, key) }
      }
    }
  }

  /// Each key, and one of its neighbours.
  var probes: [[UInt8]] {
    keys.enumerated().flatMap { (i: Int, key: [UInt8]) -> [[UInt8]] in
      switch i % 4 {
      case 0: [key, key + [0]]
      case 1: [key, key + [255]]
      case 2: [key, Array(key.dropLast())]
      default: [key, [1] + key]
      }
    }
  }
}
