// For "did you mean" hints about the names in a configuration file or on a command line.

/// The name with the fewest edits from `name`, if it needs at most `edits`.
package func nearest(to name: String, among names: some Sequence<String>, edits: Int) -> String? {
  let near = names.map { (distance: distance($0, name), name: $0) }.min { $0 < $1 }
  return near.flatMap { $0.distance <= edits ? $0.name : nil }
}

/// Levenshtein distance in bytes.
private func distance(_ a: String, _ b: String) -> Int {
  let (a, b) = (Array(a.utf8), Array(b.utf8.prefix(100)))
  var row = Array(0...b.count)
  for i in a.indices {
    var diagonal = row[0]
    row[0] = i + 1
    for j in b.indices {
      let changed = diagonal + (a[i] == b[j] ? 0 : 1)
      diagonal = row[j + 1]
      row[j + 1] = min(changed, diagonal + 1, row[j] + 1)
    }
  }
  return row[b.count]
}
