// The keys of a tree that stores an LMDB database with sorted duplicates: docs/internals/format-keys.md.
//
// The keys are those of a `Pair<[UInt8], [UInt8]>`. NeedletailTables would link Foundation into the server.

package enum Duplicates {
  /// The tree's key for one value of `key`.
  package static func join(_ key: [UInt8], _ value: [UInt8]) -> [UInt8] { escape(key) + [0, 0] + value }

  /// The start of the tree's keys for all keys that begin with `prefix`.
  package static func escape(_ prefix: [UInt8]) -> [UInt8] {
    var escaped: [UInt8] = []
    escaped.reserveCapacity(prefix.count + 2)
    for byte in prefix {
      escaped.append(byte)
      if byte == 0 { escaped.append(0xFF) }
    }
    return escaped
  }

  /// The inverse of `join`. Nil if `join` never returns these bytes.
  package static func split(_ pair: [UInt8]) -> (key: [UInt8], value: [UInt8])? {
    var key: [UInt8] = []
    var rest = pair[...]
    while let byte = rest.popFirst() {
      if byte == 0 {
        let next = rest.popFirst()
        if next == 0 { return (key, Array(rest)) }
        guard next == 0xFF else { return nil }
      }
      key.append(byte)
    }
    return nil
  }
}
