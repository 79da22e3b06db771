// A database as plain values, for comparison with a model.

@testable import NeedletailBackend

/// The entries of each tree. Names are bytes, because Swift considers some different strings equal.
typealias Contents = [[UInt8]: [[UInt8]: [UInt8]]]

extension Database {
  /// A corrupt branch page can lead to the same leaves repeatedly.
  private static var entriesMax: Int { 10_000 }

  func allContents() throws(DatabaseError) -> Contents {
    var reader = try reader()
    let snapshot = reader.begin()
    var contents: Contents = [:]
    for name in try snapshot.treeNames() {
      var entries: [[UInt8]: [UInt8]] = [:]
      var cursor = try snapshot.tree(name).cursor()
      var isValid = try cursor.first()
      for _ in 0..<Self.entriesMax {
        guard isValid else { break }
        if let entry = try cursor.entry() {
          entries[entry.key.withUnsafeBytes { Array($0) }] = entry.value.withUnsafeBytes { Array($0) }
        }
        isValid = try cursor.next()
      }
      contents[Array(name.utf8)] = entries
    }
    return contents
  }

  /// Adds the entries in one durable update.
  func add(_ contents: Contents) throws {
    try update(.durable) { update in
      // Sorted, so that an input produces the same pages in every run.
      for (name, entries) in contents.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
        let tree = try update.tree(String(decoding: name, as: UTF8.self))
        for (key, value) in entries.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
          try update.put(key.span.bytes, value.span.bytes, in: tree)
        }
      }
    }
  }
}
