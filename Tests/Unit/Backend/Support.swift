// Shared by the engine's tests: seeded randomness, key shapes, temporary files, plain-array access.

import Foundation
@_exported import TestSupport

@testable import NeedletailBackend

/// Key shapes that stress a tree that strips prefixes, and compares key heads, tags and forks.
enum KeyShape: CaseIterable {
  case short, sharedPrefix, equalHeads, noPrefix, nested, long, zeros, tooLongForAPage
  case equalTags, oneTag, extensions, dense, deepForks

  func key(_ i: Int, keyMax: Int) -> [UInt8] {
    let digits = Array(String(i).utf8)
    let padded = Array(String(format: "%07d", i).utf8)
    let key: [UInt8]
    switch self {
    case .short: key = i < 256 ? [UInt8(i)] : [UInt8(i >> 8 & 255), UInt8(i & 255)]
    case .sharedPrefix: key = Array("/registry/pods/".utf8) + padded
    case .equalHeads:
      key = Array("/a/common/prefix/".utf8) + [UInt8](repeating: 0x61, count: [8, 16, 30][i % 3]) + padded
    case .noPrefix: key = [UInt8(truncatingIfNeeded: i &* 167)] + padded
    case .nested: key = (0..<(i % 9 + 1)).flatMap { _ in Array("/x".utf8) } + digits
    case .long: key = [UInt8](repeating: UInt8(i % 3), count: keyMax - 1 - i % 7) + [UInt8(i & 127)]
    case .tooLongForAPage:
      // Some keys have unique first bytes. Most fall into two groups, and differ early or late.
      let first = [UInt8](repeating: UInt8(i % 7 == 0 ? i & 127 : i % 2), count: keyMax)
      let rest = i % 3 == 0 ? padded : [UInt8](repeating: 9, count: i % 5 * keyMax) + padded
      return first + rest
    case .zeros: key = [UInt8](repeating: 0, count: i % 20) + (i % 2 == 0 ? [] : [UInt8(i % 5)]) + [0]
    case .equalTags: key = Self.triples[i % Self.triples.count]
    // These 8 bytes make a factor of the hash zero, whatever the next 8 are.
    case .oneTag: key = [0x15, 0x7c, 0x4a, 0x7f, 0xb9, 0x79, 0x37, 0x9e, 0] + padded
    // A binary tree in which each node is a key.
    case .extensions: key = String(i + 2, radix: 2).utf8.dropFirst().map { $0 & 1 == 0 ? 0 : 255 }
    case .dense: key = withUnsafeBytes(of: UInt32(i).bigEndian) { Array($0) }
    case .deepForks:
      // The first byte keeps the prefixes of some leaves short. Others lie inside a group, and get a long one.
      let shared = min([253, 254, 255, 256, 257, 300, 700][i % 7], keyMax - 8)
      key = [UInt8(i / 7 % 5)] + [UInt8](repeating: 0x33, count: shared - 1) + digits.reversed()
    }
    return Array(key.prefix(keyMax))
  }

  /// Neighbours in groups of three, which have the same tag.
  private static let triples: [[UInt8]] = (0..<UInt8(100)).flatMap { group in
    var (key, seen) = (Array("/tags/".utf8) + [group, 0, 0], [Int: [[UInt8]]]())
    for number in 0..<65536 {
      (key[7], key[8]) = (UInt8(number >> 8), UInt8(number & 255))
      let tag = keyTag(key, key.count)
      seen[tag, default: []].append(key)
      if let keys = seen[tag], keys.count == 3 { return keys }
    }
    preconditionFailure("no three keys of group \(group) have the same tag")
  }
}

extension WriteBatch {
  func put(_ tree: TreeID, _ key: [UInt8], _ value: [UInt8]) throws {
    try key.withUnsafeBytes { key in try value.withUnsafeBytes { try self.put(tree, key, $0) } }
  }
  func delete(_ tree: TreeID, _ key: [UInt8]) throws -> Bool {
    try key.withUnsafeBytes { try self.delete(tree, $0) }
  }
  func append(_ tree: TreeID, _ key: [UInt8], _ value: [UInt8]) throws {
    try key.withUnsafeBytes { key in try value.withUnsafeBytes { try self.append(tree, key, $0) } }
  }
  func deleteRange(_ tree: TreeID, from: [UInt8]?, to: [UInt8]?) throws -> UInt64 {
    func run(_ from: UnsafeRawBufferPointer?) throws -> UInt64 {
      guard let to else { return try self.delete(tree, from: from, to: nil) }
      return try to.withUnsafeBytes { try self.delete(tree, from: from, to: $0) }
    }
    guard let from else { return try run(nil) }
    return try from.withUnsafeBytes { try run($0) }
  }
  func prefetch(_ tree: TreeID, _ keys: [[UInt8]]) {
    let bytes = keys.joined().map { $0 }
    bytes.withUnsafeBytes { bytes in
      var start = 0
      let views = keys.map { key in
        defer { start += key.count }
        return UnsafeRawBufferPointer(rebasing: bytes[start..<start + key.count])
      }
      views.withUnsafeBufferPointer { self.prefetch(tree, $0) }
    }
  }
  func value(_ tree: TreeID, _ key: [UInt8]) throws -> [UInt8]? {
    try key.withUnsafeBytes { try self.get(tree, $0).map { [UInt8]($0) } }
  }
}

extension TreeView {
  /// Not inlined: if the caller discards the array, Swift 6.3 may free it before filling it.
  @inline(never)
  func value(_ key: [UInt8]) throws -> [UInt8]? { try key.withUnsafeBytes { try get($0).map { [UInt8]($0) } } }
  func rank(_ key: [UInt8]) throws -> UInt64 { try key.withUnsafeBytes { try rank($0) } }
}

extension Database {
  /// Runs `body` on a pinned snapshot.
  func withSnapshot<R>(checks: LeafChecks = .page, _ body: (SnapshotView) throws -> R) throws -> R {
    let reader = try makeReader(checks: checks)
    defer { reader.free() }
    let view = reader.pin()
    defer { reader.unpin() }
    return try body(view)
  }
}

/// Leaves only what a sync has saved, as a power failure may.
func loseUnsyncedCommits(of path: String) throws {
  let file = try FileHandle(forUpdating: URL(filePath: path))
  let pageSize = try file.read(upToCount: metaSize)!.withUnsafeBytes { try Meta.statedPageSize($0.baseAddress!) }
  try file.seek(toOffset: UInt64(FileLayout.unsyncedMetaOffset(slot: 0, pageSize: pageSize)))
  try file.write(contentsOf: Data(count: 2 * metaSize))
  try file.close()
}

func lexicographic(_ a: [UInt8], _ b: [UInt8]) -> Bool {
  a.lexicographicallyPrecedes(b)
}

extension LeafPage {
  func key(_ i: Int) -> [UInt8] {
    [UInt8](unsafeUninitializedCapacity: keyLength(i)) { $1 = copyKey(i, to: $0.baseAddress!) }
  }
}

extension FreeSpace {
  mutating func allocate(_ count: Int) -> [PageID]? {
    var ids: [PageID] = []
    return allocate(count, into: &ids) ? ids : nil
  }
}

extension KeyShape {
  /// The shapes that are aimed at a leaf's tags and forks.
  static let ofLeaves: [KeyShape] = [.equalTags, .oneTag, .extensions, .dense, .deepForks]
}

extension [UInt8] {
  /// `lexicographic`, but fast without optimization.
  func precedes(_ other: [UInt8]) -> Bool {
    let order = memcmp(self, other, Swift.min(count, other.count))
    return order < 0 || order == 0 && count < other.count
  }

  /// An extension of this key, a prefix of it, or the key with one other byte.
  func neighbour(_ random: inout SeededGenerator) -> [UInt8] {
    var key = self
    let at = random.chance(50) ? count - 1 : random.below(count)
    switch random.below(4) {
    case 0: key.append(random.pick([0, 255]))
    case 1: key.removeLast(count - Swift.max(1, at))
    default: key[at] &+= random.pick([1, 128, 255])
    }
    return key
  }
}

extension [[UInt8]] {
  /// The number of smaller keys in a sorted array.
  func rank(of key: [UInt8]) -> Int {
    var (low, high) = (0, count)
    while low < high {
      let middle = (low + high) / 2
      if self[middle].precedes(key) { low = middle + 1 } else { high = middle }
    }
    return low
  }
}
