// Reads a past version of one key. The search goes back from the newest version through the `log` tree, always by the
// longest link that does not overshoot.
import NeedletailBackend
import NeedletailSystem

struct History {
  private let log: TreeView
  /// Whether the last row was a link, which the next one then probably is.
  private var expectsLink = false
  /// Log rows read so far. Tests check it against the bound that the links guarantee.
  private(set) var hops = 0

  init(_ state: StoreState) { log = state.log }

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
    let older = try replaced(at: target, of: key, seenFrom: version)
    // Each step must reach a strictly older version, so that corrupt links cannot cause an infinite loop.
    if let older, older.revision >= target { throw .corrupt("a version at \(target.main) that is not older") }
    return older
  }

  /// The version that a change of `key` replaced. `version` is the result of that change, or a later one.
  ///
  /// The row has one of three names. Gets of them, the likeliest first, are cheaper than a seek.
  mutating func replaced(at change: Revision, of key: UnsafeRawBufferPointer, seenFrom version: Version)
    throws(MVCCError) -> Version?
  {
    let kind = version.isTombstone && version.revision == change ? LogRow.Kind.delete : .put
    let isLikely = version.isTombstone ? expectsLink : Self.isLargeUpdate(version)
    if isLikely, let record = try link(change, kind, key) { return try Version(record: record) }
    if let bytes = try LogKey(change).withBytes({ (name) throws(MVCCError) in try log.find(name) }) {
      let row = try LogRow(copy: bytes)
      guard compareBytes(row.key, key) == 0 else {
        throw .corrupt("the log row at \(change.main).\(change.sub) belongs to another key")
      }
      if row.replaced == .record { expectsLink = false }
      return try row.replacedVersion()
    }
    if !isLikely, let record = try link(change, kind, key) { return try Version(record: record) }
    if let record = try link(change, .delete, key) { return try Version(record: record) }
    throw .corrupt("no log row at \(change.main).\(change.sub)")
  }

  /// A value tends to keep its size, and a new key has replaced no record. A wrong guess only costs a get.
  @inline(__always) private static func isLargeUpdate(_ version: Version) -> Bool {
    version.fields.count > 1900 && RecordFields.isUpdate(version.fields, at: version.revision.main)
  }

  private mutating func link(_ change: Revision, _ kind: LogRow.Kind, _ key: UnsafeRawBufferPointer) throws(MVCCError)
    -> UnsafeRawBufferPointer?
  {
    let record = try LogRow.withLinkName(change, kind, key) { (name) throws(MVCCError) in try log.find(name) }
    if record != nil { expectsLink = true }
    return record
  }

  @inline(__always) private static func row(before version: Version, at revision: UInt64) -> Revision {
    for level in (0..<version.head.linkCount).reversed() {
      if let link = version.head.link(level), link.main > revision { return link }
    }
    return version.revision
  }

  /// Takes the searches from several versions one step at a time, so that their disk reads overlap.
  mutating func request(
    from newest: [(key: UnsafeRawBufferPointer, version: Version)], at revision: UInt64, valueBytes: Int
  ) {
    let kinds: [LogRow.Kind] = [.put, .delete]
    var searches = newest
    while case let open = searches.filter({ $0.version.revision.main > revision }), !open.isEmpty {
      var copies = KeyCopies()
      var names: [UnsafeRawBufferPointer] = []
      for (key, version) in open {
        let row = Self.row(before: version, at: revision)
        try? LogKey(row).withBytes { names.append(copies.keep($0)) }
        // No page size has links with longer keys.
        let start = UnsafeRawBufferPointer(rebasing: key.prefix(16 << 10))
        for kind in kinds { LogRow.withLinkName(row, kind, start) { names.append(copies.keep($0)) } }
      }
      searches = open.prefix(log.request(names, valueBytes: valueBytes) / (1 + kinds.count)).compactMap {
        key, version in
        (try? older(than: version, of: key, at: revision)).map { (key, $0) }
      }
      extendLifetime(copies)
    }
  }
}
