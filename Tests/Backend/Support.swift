// Shared by the engine's tests: seeded randomness, key shapes, temporary files, plain-array access.

import Foundation
@_exported import TestSupport

@testable import NeedletailBackend

/// Key shapes that stress a tree that strips prefixes and compares key heads.
enum KeyShape: CaseIterable {
  case short, sharedPrefix, equalHeads, noPrefix, nested, long, zeros, tooLongForAPage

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
    }
    return Array(key.prefix(keyMax))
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

extension TreeView {
  /// The tree's hints. It gets its region now, as if it had been read often.
  var hintWords: UnsafeMutableBufferPointer<UInt32> {
    let pages = pages(gets: 1 << 20)
    return .init(start: pages.buckets?.assumingMemoryBound(to: UInt32.self), count: Int(pages.bucket_count) * 8)
  }

  /// The same for its hints in the table for seeks. Empty for a view without a finger.
  var seekHintWords: UnsafeMutableBufferPointer<UInt32> {
    let buckets = finger?.pointee.seeks.table?.buckets(of: id, entries: hintedEntries, gets: 1 << 20)
    return .init(start: buckets?.start?.assumingMemoryBound(to: UInt32.self), count: Int(buckets?.count ?? 0) * 8)
  }

  /// Flips one bit or many in each hint, but keeps its tag, so that its key follows it. Empty words become random.
  func scrambleHints(_ random: inout SeededGenerator) {
    for words in [hintWords, seekHintWords] {
      for i in words.indices {
        let (noise, bit) = (UInt32(truncatingIfNeeded: random.next()), UInt32(256) << random.below(24))
        words[i] ^= words[i] == 0 ? noise : noise & 1 == 0 ? noise & ~255 : bit
      }
    }
  }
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

func lexicographic(_ a: [UInt8], _ b: [UInt8]) -> Bool {
  a.lexicographicallyPrecedes(b)
}

extension FreeSpace {
  mutating func allocate(_ count: Int) -> [PageID]? {
    var ids: [PageID] = []
    return allocate(count, into: &ids) ? ids : nil
  }
}
