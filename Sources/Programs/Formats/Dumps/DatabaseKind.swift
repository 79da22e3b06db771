// How a tree stores an LMDB database with flags: docs/internals/format-keys.md.
import NeedletailMessages

/// The flags of an LMDB database that a tree can record.
package enum DatabaseKind: CaseIterable, Sendable {
  case plain, duplicates, integerKeys, integerKeysWithDuplicates, integerDuplicates, integerKeysAndDuplicates

  package typealias Entry = (key: [UInt8], value: [UInt8])

  /// As in LMDB, `integerdup` has no effect without duplicates.
  package init(integerKey: Bool, dupSort: Bool, integerDup: Bool) {
    switch (dupSort, integerDup) {
    case (false, _): self = integerKey ? .integerKeys : .plain
    case (true, false): self = integerKey ? .integerKeysWithDuplicates : .duplicates
    case (true, true): self = integerKey ? .integerKeysAndDuplicates : .integerDuplicates
    }
  }

  package var hasDuplicates: Bool { self != .plain && self != .integerKeys }
  package var hasIntegerKeys: Bool { self != .plain && self != .duplicates && self != .integerDuplicates }
  package var hasIntegerValues: Bool { self == .integerDuplicates || self == .integerKeysAndDuplicates }
  package var hasIntegers: Bool { hasIntegerKeys || hasIntegerValues }

  /// The keywords of a dump's header.
  package var flags: [String] {
    [("integerkey", hasIntegerKeys), ("dupsort", hasDuplicates), ("integerdup", hasIntegerValues)]
      .filter { $0.1 }.map { $0.0 }
  }

  // MARK: Names

  /// A name that ends in a zero byte means `dupsort`, so no other suffix may.
  private var suffix: String {
    switch self {
    case .plain: ""
    case .duplicates: "\0"
    case .integerKeys: "\0k"
    case .integerKeysWithDuplicates: "\0kd"
    case .integerDuplicates: "\0i"
    case .integerKeysAndDuplicates: "\0ki"
    }
  }

  /// The tree that stores the database `name`.
  package func tree(for name: String) -> String { name + suffix }

  /// The inverse of `tree(for:)`. A tree with an unknown suffix is plain.
  package static func database(in tree: String) -> (name: String, kind: DatabaseKind) {
    guard let zero = tree.utf8.lastIndex(of: 0),
      let kind = allCases.first(where: { $0.suffix.utf8.elementsEqual(tree.utf8[zero...]) })
    else { return (tree, .plain) }
    return (String(decoding: tree.utf8[..<zero], as: UTF8.self), kind)
  }

  /// A tree's name for people, such as `ids (integerkey, dupsort)`.
  package static func title(of tree: String) -> String {
    let (name, kind) = database(in: tree)
    return name.escapingControls + (kind == .plain ? "" : " (\(kind.flags.joined(separator: ", ")))")
  }

  // MARK: Entries

  /// The tree's entry for one of LMDB's.
  package func encode(_ entry: Entry) -> Entry {
    let swapped = swappingIntegers(entry)
    return hasDuplicates ? (Duplicates.join(swapped.key, swapped.value), []) : swapped
  }

  /// The inverse of `encode`. Nil if LMDB can have no such entry, whatever the sizes of its integers.
  package func decode(_ stored: Entry) -> Entry? {
    guard hasDuplicates else { return swappingIntegers(stored) }
    guard stored.value.isEmpty, let pair = Duplicates.split(stored.key), !pair.key.isEmpty else { return nil }
    return swappingIntegers(pair)
  }

  /// LMDB's integers are little-endian. Big-endian ones sort as bytes.
  private func swappingIntegers(_ entry: Entry) -> Entry {
    var entry = entry
    if hasIntegerKeys { entry.key.reverse() }
    if hasIntegerValues { entry.value.reverse() }
    return entry
  }

  /// Why LMDB could not compare the integers of `entry`, or nil. `other` is an entry of the same database, with the
  /// same key if there is one.
  package func sizeFault(of entry: Entry, beside other: Entry?) -> (isInKey: Bool, reason: String)? {
    func fault(_ what: String, _ size: Int, _ usual: Int?, _ others: String) -> String? {
      guard size == 4 || size == 8 else { return "an integer \(what) of \(size) bytes, but integers have 4 or 8" }
      guard let usual, usual != size else { return nil }
      return "an integer \(what) of \(size) bytes, but \(others) have \(usual)"
    }
    if hasIntegerKeys, let reason = fault("key", entry.key.count, other?.key.count, "its other keys") {
      return (true, reason)
    }
    let usual: Int? = other?.key == entry.key ? other?.value.count : nil
    if hasIntegerValues, let reason = fault("value", entry.value.count, usual, "the other values of that key") {
      return (false, reason)
    }
    return nil
  }
}
