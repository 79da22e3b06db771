// A database file that is not in the page cache.
import Foundation
import Testing

@testable import NeedletailBackend

final class ColdFile {
  /// The temporary directory is on a disk, whose reads the kernel counts.
  static let isAvailable = (try? ColdFile(count: 1, size: 1).with { _ in }) ?? 0 > 0

  private let directory: TemporaryDirectory
  let count: Int
  let size: Int
  var options = DatabaseOptions()
  var path: String { directory.file("db") }

  /// `isAged`: the order of the pages differs from that of the keys.
  init(count: Int, size: Int, isAged: Bool = false) throws {
    (directory, self.count, self.size) = (try TemporaryDirectory(), count, size)
    let database = try Database.open(path)
    defer { database.close() }
    for numbers in [Array(0..<count)] + (isAged ? (0..<20).map { picks(count / 100, from: $0 * count / 100) } : []) {
      try database.write { batch in
        let tree = try batch.openTree("t")
        for i in numbers { try batch.put(tree, key(i), value(i)) }
      }
    }
  }

  func key(_ i: Int) -> [UInt8] { Array(String(100_000_000 + i).utf8) }
  func value(_ i: Int) -> [UInt8] { [UInt8](repeating: UInt8(i % 251), count: size) }
  /// Distinct and scattered.
  func picks(_ some: Int, from first: Int = 0) -> [Int] { (first..<first + some).map { $0 * 7_919 % count } }

  /// Evicts and opens the file. Returns the bytes that this thread has read. Unless it `fits`, nothing warms it.
  @discardableResult func with(fits: Bool = false, _ body: (Database) throws -> Void) throws -> Int {
    let normal = MemoryLimit.bytes / 4 * 3
    if !fits { MemoryLimit.large.store(1 << 20, ordering: .relaxed) }
    defer { MemoryLimit.large.store(normal, ordering: .relaxed) }
    try evict()
    return try bytesRead {
      let database = try Database.open(path, options)
      defer { database.close() }
      try body(database)
    }
  }

  /// An empty range stands for the whole file.
  func evict(_ bytes: Range<Int> = 0..<0, from database: Database? = nil) throws {
    if let store = database?.store { madvise(.init(mutating: store.base), Int(store.size), MADV_DONTNEED) }
    let descriptor = open(path, O_RDWR)
    try #require(descriptor >= 0 && fsync(descriptor) == 0)
    posix_fadvise(descriptor, bytes.lowerBound, bytes.count, POSIX_FADV_DONTNEED)
    close(descriptor)
  }
}

/// The bytes of the disk reads that `body` has started.
func bytesRead(_ body: () throws -> Void) rethrows -> Int {
  let before = ThreadReads()
  try body()
  return ThreadReads().bytes - before.bytes
}

extension PageSource {
  var requests: Int { meter?.requests ?? 0 }

  /// Makes the reader cold without a clock.
  func assumeMisses() { meter?.expectMisses() }
}

extension Database {
  func withTree(isCold: Bool = false, _ body: (TreeView) throws -> Void) throws {
    try withSnapshot { view in
      let tree = view.tree(TreeID(0))
      if isCold { tree.source.assumeMisses() }
      try body(tree)
    }
  }
}
