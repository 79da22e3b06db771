// The versions of each key that responses have shown. They rule out most positions of a write without a response.

struct ObservedVersions {
  private struct Entry {
    let pair: ObservedPair
    /// The last revision at which the pair was seen to be the newest version.
    var through: Int64
  }

  /// For each key, in the order of modification revisions.
  private var entries: [[Entry]]

  init(keyCount: Int) { entries = Array(repeating: [], count: keyCount) }

  mutating func add(_ pair: ObservedPair, at revision: Int64) {
    let index = firstIndex(pair.key, notBefore: pair.mod)
    if index < entries[pair.key].count, entries[pair.key][index].pair.mod == pair.mod {
      entries[pair.key][index].through = max(entries[pair.key][index].through, revision)
    } else {
      entries[pair.key].insert(Entry(pair: pair, through: revision), at: index)
    }
  }

  /// False if no order that writes this version, or deletion, can explain the responses.
  func allows(_ written: StoreStates.Version, of key: Int) -> Bool {
    let index = firstIndex(key, notBefore: written.mod)
    if index > 0, entries[key][index - 1].through >= written.mod { return false }
    guard index < entries[key].count else { return true }
    // Between its creation and a later version, a key is never deleted, and each put raises its version.
    let next = entries[key][index].pair
    guard next.create <= written.mod, written.mod < next.mod else { return true }
    return written.create == next.create && written.version < next.version
  }

  private func firstIndex(_ key: Int, notBefore revision: Int64) -> Int {
    var (low, high) = (0, entries[key].count)
    while low < high {
      let middle = (low + high) / 2
      if entries[key][middle].pair.mod < revision { low = middle + 1 } else { high = middle }
    }
    return low
  }
}
