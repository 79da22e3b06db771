// One entry of the log.

package enum EntryKind: UInt8, Sendable {
  case normal = 0
  /// A single change, in etcd's V1 encoding.
  case configChange = 1
  case configChangeV2 = 2
}

package struct Entry: Equatable, Sendable {
  package var term: UInt64
  package var index: UInt64
  package var kind: EntryKind
  package var data: [UInt8]

  package init(term: UInt64 = 0, index: UInt64 = 0, kind: EntryKind = .normal, data: [UInt8] = []) {
    self.term = term
    self.index = index
    self.kind = kind
    self.data = data
  }

  package var id: EntryID { EntryID(term: term, index: index) }

  package var isConfigChange: Bool { kind != .normal }

  /// The size in etcd's encoding, which the limits on messages and on applying use.
  package var encodedSize: UInt64 {
    var size = 4 &+ varintSize(term) &+ varintSize(index)
    if !data.isEmpty { size &+= 1 &+ varintSize(UInt64(data.count)) &+ data.count }
    return UInt64(size)
  }

  /// The size of `data`. Zero for a term's first entry, which no limit may reject.
  package var payloadSize: UInt64 { UInt64(data.count) }
}

/// Identifies an entry. Within a cluster, entries with the same term and index are identical.
package struct EntryID: Comparable, Sendable {
  package var term: UInt64
  package var index: UInt64

  package init(term: UInt64, index: UInt64) {
    self.term = term
    self.index = index
  }

  /// Orders the logs that end with these entries by how up to date they are.
  package static func < (a: EntryID, b: EntryID) -> Bool { (a.term, a.index) < (b.term, b.index) }
}

extension RandomAccessCollection where Element == Entry {
  var encodedSize: UInt64 { reduce(0) { $0 &+ $1.encodedSize } }
  var payloadSize: UInt64 { reduce(0) { $0 + $1.payloadSize } }
}

extension ArraySlice<Entry> {
  /// The longest prefix with at most `bytes` encoded bytes, but at least one entry.
  package func prefix(encodedSizeMax bytes: UInt64) -> ArraySlice {
    if bytes == Limits.unlimited { return self[...] }
    var size: UInt64 = 0
    var end = startIndex
    while end != endIndex {
      size += self[end].encodedSize
      if size > bytes, end != startIndex { break }
      end = index(after: end)
    }
    return self[..<end]
  }
}

/// One byte per seven bits. 9/64 is close enough to 1/7.
func varintSize(_ value: UInt64) -> Int { ((64 &- (value | 1).leadingZeroBitCount) &* 9 &+ 64) &>> 6 }
