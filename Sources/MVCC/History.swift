// Reads a past version of one key. The search goes back from the newest version through the `log` tree, always by the
// longest link that does not overshoot.
import NeedletailBackend
import NeedletailBytes

struct History {
  private let log: TreeView
  /// Log rows read so far. Tests check it against the bound that the links guarantee.
  private(set) var hops = 0

  init(_ log: TreeView) {
    self.log = log
  }

  /// The version of `key` that a read at `revision` sees, or nil if the key did not exist. Reads O(4 · log₄ versions)
  /// log rows. The caller must have checked that `revision` is not compacted. Every link that is followed points above
  /// `revision`, and thus above the compacted revision, so its row still exists.
  mutating func version(
    of key: UnsafeRawBufferPointer, from newest: Version, at revision: UInt64
  ) throws(MVCCError) -> Version? {
    guard let version = try lastChange(of: key, from: newest, at: revision) else { return nil }
    return version.isTombstone ? nil : version
  }

  /// Like `version`, but returns the tombstone of a deleted key.
  mutating func lastChange(
    of key: UnsafeRawBufferPointer, from newest: Version, at revision: UInt64
  ) throws(MVCCError) -> Version? {
    var version = newest
    while version.revision.main > revision {
      guard let older = try older(than: version, of: key, at: revision) else { return nil }
      version = older
    }
    return version
  }

  /// Follows the longest link that stays above `revision`, and returns the version that the linked change replaced. If
  /// there is no such link, returns the direct predecessor of `version`.
  private mutating func older(
    than version: Version, of key: UnsafeRawBufferPointer, at revision: UInt64
  ) throws(MVCCError) -> Version? {
    let target = Self.row(before: version, at: revision)
    guard target <= version.revision else { throw .corrupt("a link points forward from \(version.revision)") }
    hops += 1
    let bytes = try LogKey(target).withBytes { (name) throws(MVCCError) in try log.find(name) }
    guard let bytes else { throw .corrupt("no log row at \(target.main).\(target.sub)") }
    let row = try LogRow(bytes)
    guard compareBytes(row.key, key) == 0 else {
      throw .corrupt("the log row at \(target.main).\(target.sub) belongs to another key")
    }
    let older = try row.replacedVersion()
    // Each step must reach a strictly older version, so that corrupt links cannot cause an infinite loop.
    if let older, older.revision >= target { throw .corrupt("a version at \(target.main) that is not older") }
    return older
  }

  @inline(__always) private static func row(before version: Version, at revision: UInt64) -> Revision {
    for level in (0..<version.head.linkCount).reversed() {
      if let link = version.head.link(level), link.main > revision { return link }
    }
    return version.revision
  }

  /// Takes the searches from several versions one step at a time, so that their disk reads overlap.
  func request(from newest: [Version], at revision: UInt64, valueBytes: Int) {
    var (versions, names) = (newest, OutBuffer())
    defer { names.free() }
    while case let rows = versions.filter({ $0.revision.main > revision }).map({ Self.row(before: $0, at: revision) }),
      !rows.isEmpty
    {
      names.removeAll()
      for row in rows { try? LogKey(row).withBytes { names.append($0) } }
      let keys = rows.indices.map {
        UnsafeRawBufferPointer(rebasing: names.bytes[($0 * LogKey.size)...].prefix(LogKey.size))
      }
      versions = (0..<log.request(keys, valueBytes: valueBytes)).compactMap { i in
        let older = try? log.find(keys[i]).flatMap { try LogRow($0).replacedVersion() }
        // Corrupt links must not cause an infinite loop.
        return older.flatMap { $0.revision < rows[i] && Self.row(before: $0, at: revision) < rows[i] ? $0 : nil }
      }
    }
  }
}

extension Store {
  /// A point get at a past revision that also reports the number of log rows it read.
  package func historicalGet(
    _ view: SnapshotView, key: UnsafeRawBufferPointer, revision: UInt64, hops: inout Int
  ) throws(MVCCError) -> RecordFields? {
    let newest: Version
    if let record = try view.tree(current).find(key) {
      newest = try Version(record: record)
    } else if let tombstone = try view.tree(graveyard).find(key) {
      newest = try Version(tombstone: tombstone)
    } else {
      return nil
    }
    var history = History(view.tree(log))
    let version = try history.version(of: key, from: newest, at: revision)
    hops = history.hops
    guard let version else { return nil }
    return try RecordFields(version.fields)
  }
}
