// A sound database at some moments of its life, and ways to spoil its file: fields set, pages of other moments or other
// places, the end cut off. Checksums are made right again afterwards, so that what is behind them is reached.

import Glibc

@testable import NeedletailBackend
@testable import NeedletailSimulator

enum Moments {
  static let pageSize = 512

  /// Closed after a checkpoint each, and the last also after unsynced commits. Nobody writes to these.
  static let all: [SimulatedPageStore] = {
    let store = SimulatedPageStore(capacity: 4 << 20)
    var moments: [SimulatedPageStore] = []
    do {
      for life in 0..<4 {
        let database = try Database(store: store, path: "fuzz", options: options)
        for batch in 0..<3 { try database.write { try edit($0, life * 3 + batch) } }
        try database.checkpoint()
        for round in 12..<14 where life == 3 { try database.update(.published) { try edit($0.batch, round) } }
        let report = try database.check()
        precondition(report.isClean)
        database.close()
        moments.append(store.processCrash())
      }
    } catch {
      preconditionFailure("no sound database: \(error)")
    }
    return moments
  }()

  static var options: DatabaseOptions {
    var options = DatabaseOptions()
    options.pageSize = pageSize
    (options.readersMax, options.syncInterval) = (4, nil)
    return options
  }

  static func key(_ i: Int) -> [UInt8] {
    let digits = Array(String(10_000 + i).utf8)
    switch i % 4 {
    case 0: return Array("/registry/pods/".utf8) + digits
    case 1: return Array("/registry/services/of/a/name/that/is/long/".utf8) + digits
    case 2: return Array("/registry/".utf8) + [UInt8](repeating: 0x61, count: i % 30) + digits
    default: return Array("/r".utf8) + digits.reversed()
    }
  }

  /// A few hundred entries in two trees of three levels, one value in twenty in pages of its own.
  private static func edit(_ batch: WriteBatch, _ round: Int) throws {
    for name in ["a", "b"] {
      let tree = try batch.openTree(name)
      for i in stride(from: round % 3, to: 240 + 20 * round, by: 3) {
        let value = [UInt8](repeating: UInt8(i & 255), count: i % 20 == 0 ? 700 + 10 * round : 4 + i % 40)
        try key(i).withUnsafeBytes { key in try value.withUnsafeBytes { try batch.put(tree, key, $0) } }
      }
      for i in stride(from: round, to: 240, by: 17) {
        _ = try key(i).withUnsafeBytes { try batch.delete(tree, $0) }
      }
    }
    batch.setWord(0, UInt64(round))
  }
}

/// Changes to a file behind the engine's back.
struct Damage {
  let store: SimulatedPageStore
  private var changed: Set<Int> = []

  init(_ store: SimulatedPageStore) { self.store = store }

  private static let numbers: [UInt64] = [
    0, 1, 2, 8, 9, 31, 32, 33, 127, 128, 508, 510, 511, 512, 0x7FFF, 0x8000, 0xFFFF, 1 << 31, .max >> 32, 1 << 62,
    1 << 63, .max >> 1, .max,
  ]

  mutating func add(_ input: inout Input) {
    let pageSize = Moments.pageSize
    let kind = input.byte()
    // The pages in use lie at the beginning.
    let page = Int(input.number(2)) % 1024
    guard (page + 1) * pageSize <= Int(store.size) else { return }
    changed.insert(page)
    var bytes = store.bytes(at: page * pageSize, count: pageSize)
    // Headers and the first offsets more often than the rest.
    let at = Int(kind & 0x80 == 0 ? input.number(2) % 512 : UInt64(input.byte() % 64))
    switch kind & 7 {
    case 0: bytes[at] = input.byte()
    case 1: put(&bytes, at, input.number(2), 2)
    case 2: put(&bytes, at, Self.numbers[Int(input.byte()) % Self.numbers.count], 2)
    case 3: put(&bytes, at, Self.numbers[Int(input.byte()) % Self.numbers.count], 4)
    case 4: put(&bytes, at, Self.numbers[Int(input.byte()) % Self.numbers.count], 8)
    case 5, 6:
      // Another moment's page; now and then from another place, under this one's number.
      let other = Moments.all[Int(input.byte()) % Moments.all.count]
      let from = input.byte() & 3 == 0 ? Int(input.number(2)) % 1024 : page
      guard (from + 1) * pageSize <= Int(other.size) else { return }
      bytes = other.bytes(at: from * pageSize, count: pageSize)
      if !FileLayout(pageSize: pageSize).isReserved(page) { put(&bytes, 4, UInt64(page), 4) }
    default:
      if at == 0 { try? store.truncate(to: UInt64(page * pageSize + at)) }
      return
    }
    store.damage(bytes, at: page * pageSize)
  }

  private func put(_ bytes: inout [UInt8], _ at: Int, _ value: UInt64, _ count: Int) {
    for i in 0..<count where at + i < bytes.count {
      bytes[at + i] = UInt8(truncatingIfNeeded: value >> (8 * UInt64(i)))
    }
  }

  func seal() {
    let pageSize = Moments.pageSize
    // No tree reaches the bitmap pages.
    for page in changed where (page + 1) * pageSize <= Int(store.size) {
      let header = PageHeader(store.base + page * pageSize)
      if header.type == PageType.bitmap.rawValue { store.set(header.checksum(pageSize: pageSize), at: page * pageSize) }
    }
    store.reseal(pageSize: pageSize)
  }
}
