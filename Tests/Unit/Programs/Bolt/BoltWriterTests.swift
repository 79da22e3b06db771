// Files of BoltWriter: BoltFile reads the same pairs back, and the pages obey the rules that bbolt checks.
import Foundation
import NeedletailBolt
import TestSupport
import Testing

private struct Pair: Equatable {
  let key: [UInt8]
  let value: [UInt8]
}

private struct Page {
  let flags: UInt64
  let count: UInt64
  let overflow: UInt64
}

/// Ascending keys of `keySize` bytes, at least 4.
private func pairs(_ count: Int, keySize: Int = 8, valueSize: (Int) -> Int = { _ in 10 }) -> [Pair] {
  (0..<count).map { number in
    let start = withUnsafeBytes(of: UInt32(number).bigEndian) { Array($0) }
    return Pair(
      key: start + [UInt8](repeating: 7, count: keySize - 4),
      value: [UInt8](repeating: UInt8(truncatingIfNeeded: number), count: valueSize(number)))
  }
}

private func withWriter(_ body: (BoltWriter, _ path: String) throws -> Void) throws {
  let directory = try TemporaryDirectory()
  defer { withExtendedLifetime(directory) {} }
  let descriptor = open(directory.file("db"), O_RDWR | O_CREAT, 0o600)
  try #require(descriptor >= 0)
  defer { close(descriptor) }
  try body(BoltWriter(descriptor: descriptor), directory.file("db"))
}

/// Writes the buckets, checks the file, and returns its nodes.
private func roundTrip(_ buckets: [(name: String, pairs: [Pair])]) throws -> [Page] {
  var found: [Page] = []
  try withWriter { writer, path in
    for (name, pairs) in buckets {
      try writer.begin(bucket: name)
      for pair in pairs { try writer.add(pair.key, pair.value) }
    }
    let size = try writer.finish()
    let file = try BoltFile(path)
    let stored = try file.buckets()
    let expected = buckets.sorted { $0.name < $1.name }
    #expect(stored.map(\.name) == expected.map { Array($0.name.utf8) })
    for (bucket, wanted) in zip(stored, expected) {
      var cursor = try file.cursor(bucket)
      var read: [Pair] = []
      while let item = try cursor.next() { read.append(Pair(key: Array(item.key), value: Array(item.value))) }
      #expect(read.elementsEqual(wanted.pairs), "bucket \(wanted.name)")
    }
    // bbolt reports a page that is neither reachable nor free.
    #expect(file.pagesRead == file.pages - 3)
    let bytes = [UInt8](try Data(contentsOf: URL(fileURLWithPath: path)))
    #expect(UInt64(bytes.count) == size && file.size == size)
    found = checkedNodes(bytes)
  }
  return found
}

private func checkedNodes(_ bytes: [UInt8]) -> [Page] {
  func number(_ offset: Int, _ size: Int) -> UInt64 {
    bytes[offset..<(offset + size)].reversed().reduce(0) { $0 << 8 | UInt64($1) }
  }
  func key(_ element: Int, isLeaf: Bool) -> ArraySlice<UInt8> {
    let field = element + (isLeaf ? 4 : 0)
    return bytes[(element + Int(number(field, 4)))...].prefix(Int(number(field + 4, 4)))
  }
  var pages: [Page] = []
  var offset = 0
  while offset < bytes.count {
    let page = Page(flags: number(offset + 8, 2), count: number(offset + 10, 2), overflow: number(offset + 12, 4))
    #expect(number(offset, 8) == UInt64(offset / BoltWriter.pageSize))
    if page.flags == 1 {
      #expect(page.count >= 2)
      for element in (1...Int(page.count)).map({ offset + 16 * $0 }) {
        let child = Int(number(element + 8, 8)) * BoltWriter.pageSize
        #expect(key(element, isLeaf: false) == key(child + 16, isLeaf: number(child + 8, 2) == 2))
      }
    }
    pages.append(page)
    offset += Int(page.overflow + 1) * BoltWriter.pageSize
  }
  #expect(pages.prefix(3).map(\.flags) == [4, 4, 16])
  return Array(pages.dropFirst(3))
}

@Suite struct BoltWriterTests {
  @Test func anEmptyBucketIsWrittenAsAnEmptyLeaf() throws {
    let nodes = try roundTrip([("b", []), ("c", pairs(1)), ("a", [])])
    #expect(nodes.map(\.count) == [0, 1, 0, 3])
    #expect(nodes.allSatisfy { $0.flags == 2 })
  }

  @Test func aFileWithoutBucketsHasExactlyOnePageBesidesItsMetaAndFreelistPages() throws {
    #expect(try roundTrip([]).count == 1)
  }

  @Test func aLargeBucketIsWrittenAsAMultiLevelTreeWithoutOverflowPages() throws {
    let nodes = try roundTrip([("many", pairs(60_000)), ("few", pairs(3, valueSize: { _ in 0 }))])
    #expect(nodes.count { $0.flags == 1 } > 2)
    #expect(nodes.allSatisfy { $0.overflow == 0 })
  }

  /// A node holds four of these keys, so the counts end at every position of the last branch on three levels.
  @Test(.tags(.long), arguments: Array(stride(from: 1, through: 220, by: 3)))
  func everyBranchPageHasAtLeastTwoChildren(count: Int) throws {
    let nodes = try roundTrip([("key", pairs(count, keySize: 900))])
    #expect(nodes.contains { $0.flags == 1 } == (count > 4))
  }

  @Test func largeValuesAreStoredInOverflowPages() throws {
    let sizes = [0, 4055, 4056, 4057, 1 << 20, 1, 8192, 3 << 20, 3 << 20, 2100]
    let nodes = try roundTrip([("key", pairs(sizes.count, valueSize: { sizes[$0] }))])
    #expect(nodes.contains { $0.overflow >= 768 })
  }

  @Test func branchesWithLongKeysAreStoredInOverflowPages() throws {
    let nodes = try roundTrip([("key", pairs(30, keySize: 32768))])
    #expect(nodes.contains { $0.flags == 1 && $0.overflow > 0 })
  }

  @Test func invalidOrUnsortedKeysAndDuplicateBucketsAreRejected() throws {
    try withWriter { writer, _ in
      let none: [UInt8] = []
      #expect(throws: BoltError.self) { try writer.add(Array("a".utf8), none) }
      try writer.begin(bucket: "key")
      try writer.add(Array("b".utf8), none)
      for key in ["b", "a", "", String(repeating: "c", count: 32769)] {
        #expect(throws: BoltError.self) { try writer.add(Array(key.utf8), none) }
      }
      #expect(throws: BoltError.self) { try writer.begin(bucket: "key") }
    }
  }

  @Test func aFailedFileWriteIsReportedWithItsErrno() {
    #expect(throws: BoltError.io(operation: "write", code: EBADF)) { try BoltWriter(descriptor: -1).finish() }
  }
}
