// The keys of a tree that stores an LMDB database with sorted duplicates: docs/internals/format-keys.md.
//
// The keys are those of a `Pair<[UInt8], [UInt8]>`. NeedletailTables would link Foundation into the server.

package enum Duplicates {
  /// The tree's key for one value of `key`.
  package static func join(_ key: [UInt8], _ value: [UInt8]) -> [UInt8] {
    var pair: [UInt8] = []
    pair.reserveCapacity(key.count + 2 + value.count)
    for byte in key {
      pair.append(byte)
      if byte == 0 { pair.append(0xFF) }
    }
    return pair + [0, 0] + value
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
