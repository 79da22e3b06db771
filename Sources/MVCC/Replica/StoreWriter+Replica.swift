// The edits of a replica's store: a base copy of its upstream, and the upstream's later revisions. Keys keep their lease
// IDs, but the `lease` tree stays empty, because expiry arrives as deletions.
import NeedletailBackend
import NeedletailMessages

/// The upstream's data does not continue the store, or is invalid. The caller must discard the batch.
package struct Divergence: Error, Equatable, CustomStringConvertible {
  package let description: String

  package init(_ description: String) { self.description = description }
}

extension StoreWriter {
  /// Applies the events of the next revision, in the order received. Throws `Divergence` or a fatal `MVCCError`.
  package func replicate(_ batch: WriteBatch, _ events: UnsafeRawBufferPointer) throws {
    let main = revision + 1
    try UpstreamEvent.forEach(in: events) { event, _ in
      guard event.revision == main else { throw Divergence("revision \(event.revision) follows \(revision)") }
      try replicate(batch, event, main: main)
      try spillIfNeeded(batch)
    }
    // The edits are made, and this assigns their revision.
    try change { () throws(MVCCError) in }
  }

  private func replicate(_ batch: WriteBatch, _ event: UpstreamEvent, main: UInt64) throws {
    let (key, fields) = (event.pair.key, event.pair.fields)
    try validateUpstream(key, Revision(main: main, sub: sub), event.isDelete ? nil : fields)
    let latest = try find(batch, store.current, key)
    let replaced = try latest.map { try Version(record: $0) }
    if event.isDelete {
      guard let latest, let replaced else { throw Divergence("revision \(main) deletes a key that does not exist") }
      tell(ofDeleted: key, replaced, main: main, keepsPrevious: false)
      try moveToGraveyard(batch, key, latest, replaced, main: main)
      sub += 1
      counts.deletes &+= 1
      return
    }
    let old = try replaced.map { try RecordFields($0.fields) }
    guard fields.version - 1 == old?.version ?? 0, fields.createRevision == old?.createRevision ?? main else {
      throw Divergence("a put at revision \(main) does not follow the stored version of its key")
    }
    try replace(batch, key, latest: latest, with: fields, main: main)
    counts.puts &+= 1
    counts.putBytes &+= UInt64(key.count + fields.value.count)
  }

  /// Compares the events of the store's current revision with the store. Only the last event of each key is visible.
  package func compare(_ batch: WriteBatch, with events: UnsafeRawBufferPointer) throws {
    var differing = Set<[UInt8]>()
    try UpstreamEvent.forEach(in: events) { event, _ in
      let (key, theirs) = (event.pair.key, event.pair.fields)
      try validateUpstream(key, Revision(main: event.revision, sub: 0), nil)
      let ours = try find(batch, store.current, key).map { try RecordFields(try Version(record: $0).fields) }
      let isSame = event.isDelete ? ours == nil : ours?.equals(theirs) == true
      if !isSame { differing.insert([UInt8](key)) } else if !differing.isEmpty { differing.remove([UInt8](key)) }
    }
    guard differing.isEmpty else { throw Divergence("the upstream's revision \(revision) differs from the stored one") }
  }

  /// Follows a compaction of the upstream.
  package func followCompaction(_ batch: WriteBatch, to wanted: UInt64) throws(MVCCError) {
    if wanted == 0 { _ = try compactToZero(batch) }
    compacted = max(compacted, min(wanted, revision))
  }

  /// The compacted revision of a base copy. A store at its first revision has no history to lack.
  package static func compactedRevision(ofBaseCopy revision: UInt64) -> UInt64 {
    revision == Store.firstRevision ? 0 : revision
  }

  /// Replaces the batch's content with the upstream's keys at `base`. `nextPage` returns RangeResponses in key order.
  package func installBaseCopy(_ batch: WriteBatch, at base: UInt64, nextPage: () throws -> [UInt8]?) throws {
    guard (Store.firstRevision...StoreCheck.numberMax).contains(base) else {
      throw Divergence("revision \(base) is out of range")
    }
    try batch.emptyTrees()
    compacted = Self.compactedRevision(ofBaseCopy: base)
    while let page = try nextPage() {
      try page.withUnsafeBytes { page in try UpstreamPair.forEach(in: page) { try append($0, batch, base: base) } }
    }
    beginImport(batch, from: compacted)
    finishImport(batch, at: base, compacted: compacted)
    batch.setWord(StoreWord.appliedIndex, base)
  }

  private func append(_ pair: UpstreamPair, _ batch: WriteBatch, base: UInt64) throws {
    try validateUpstream(pair.key, Revision(main: pair.fields.modRevision, sub: 0), pair.fields)
    guard pair.fields.modRevision <= base else { throw Divergence("a key is newer than revision \(base)") }
    buildFirstVersion(pair.fields, sub: 0)
    do { try batch.append(store.current, pair.key, version.bytes) } catch .unsorted {
      throw Divergence("the keys are not in order")
    }
    try spillIfNeeded(batch)
  }

  private func validateUpstream(_ key: UnsafeRawBufferPointer, _ revision: Revision, _ pair: RecordFields?) throws {
    do { try validate(key, revision, pair) } catch {
      guard case .corrupt(let what) = error else { throw error }
      throw Divergence(what)
    }
  }
}

extension RecordFields {
  func equals(_ other: RecordFields) -> Bool {
    (createRevision, modRevision, version, lease) == (
      other.createRevision, other.modRevision, other.version, other.lease
    )
      && value.elementsEqual(other.value)
  }
}
