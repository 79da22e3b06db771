// Compares a replica's keys with its upstream's.
import NeedletailBackend

extension Store {
  /// Whether the store's first keys from `key` on are the pairs of this RangeResponse. After the last page, the store
  /// must have no more. A store that cannot be read does not match.
  package func matches(_ page: [UInt8], from key: [UInt8], isLast: Bool) -> Bool {
    guard let reader = try? database.makeReader() else { return false }
    defer { reader.free() }
    defer { reader.unpin() }
    let isSame = try? (key + [0]).withUnsafeBytes { bounds in
      let range = KeyRange(key: .init(rebasing: bounds.dropLast()), rangeEnd: .init(rebasing: bounds.suffix(1)))
      var scan = LatestScan(state(reader.pin()), range)
      var entry = ScanEntry()
      try page.withUnsafeBytes { page in
        try UpstreamPair.forEach(in: page) { pair in
          guard try scan.next(&entry), entry.key.elementsEqual(pair.key),
            try RecordFields(entry.fields).equals(pair.fields)
          else { throw Divergence("a key differs") }
        }
      }
      return try !isLast || !scan.next(&entry)
    }
    return isSame == true
  }
}
