// A serialized store that stands in for a snapshot file: its user words, and each tree's name and records.

import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailSimulator

struct StoreImage {
  /// Length-prefixed fields, followed by their hash.
  let bytes: [UInt8]

  init(bytes: [UInt8]) { self.bytes = bytes }

  /// Like a snapshot, an image has format 1.
  init(_ view: SnapshotView, _ store: Store) throws {
    var out: [UInt8] = []
    func append(_ field: some Collection<UInt8>) { out += [UInt8](number: UInt64(field.count)).suffix(2) + field }
    func append(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) {
      append(key)
      append(value)
    }
    for word in 0..<StoreWord.count {
      append([UInt8](number: word == StoreWord.format ? StoreFormat.copies.rawValue : view.word(word)))
    }
    for (place, name) in view.treeNames.enumerated() {
      append(name.utf8)
      var cursor = view.tree(TreeID(UInt8(place))).cursor()
      var isValid = try cursor.first()
      while isValid {
        let (key, value) = try cursor.entry
        if name == RowConverter.treeName {
          var row: [UInt8] = []
          let length = RowConverter.unlink(key, into: &row)
          append(row[..<length])
          append(row[length...] + value)
        } else {
          append(key, value)
        }
        isValid = try cursor.next()
      }
      // An empty field ends the tree, because no key is empty.
      append([])
    }
    bytes = out + StoreImage.checksum(out)
  }

  private static func checksum(_ bytes: [UInt8]) -> [UInt8] {
    var hash = TraceHash()
    hash.add(bytes)
    return [UInt8](number: hash.value)
  }

  typealias Record = (tree: Int, key: [UInt8], value: [UInt8])

  /// No fault corrupts a download, so a wrong checksum is a bug in the transfer.
  func contents() throws(Violation) -> (words: [UInt64], names: [String], records: [Record]) {
    guard StoreImage.checksum(bytes.dropLast(8)) == Array(bytes.suffix(8)) else {
      throw Violation("a downloaded snapshot differs from its source")
    }
    var rest = bytes[...].dropLast(8)
    func field() -> [UInt8] {
      let count = Int(Array(rest.prefix(2)).number)
      defer { rest = rest.dropFirst(2 + count) }
      return Array(rest.dropFirst(2).prefix(count))
    }
    let words = (0..<StoreWord.count).map { _ in field().number }
    var (names, records) = ([String](), [Record]())
    while !rest.isEmpty {
      names.append(String(decoding: field(), as: UTF8.self))
      while case let key = field(), !key.isEmpty { records.append((names.count - 1, key, field())) }
    }
    return (words, names, records)
  }

  /// Returns the image's applied index and its content.
  func read() throws(Violation) -> (index: UInt64, copy: StoreCopy) {
    let (words, names, records) = try contents()
    let copy = StoreCopy(trees: names, words: words) { take in
      for (tree, key, value) in records {
        try key.withUnsafeBytes { key in try value.withUnsafeBytes { try take(tree, key, $0) } }
      }
    }
    return (words[StoreWord.appliedIndex], copy)
  }
}
