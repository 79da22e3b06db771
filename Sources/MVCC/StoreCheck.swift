// Detects values that are well-formed and correctly checksummed, but that no server can have written. Opening,
// checking, copying and restoring a store all reject them here, so that higher layers need not handle them.
//
// An entry is validated only against the store's user words, never against other entries. That needs no lookups, and
// also works for the entries of a snapshot file.
import NeedletailBackend

package struct StoreCheck: Sendable {
  /// Revisions, log indexes and terms increase by one, so no server reaches this limit in a thousand years.
  /// Incrementing a validated number needs no overflow check.
  package static let numberMax: UInt64 = 1 << 62

  let format: StoreFormat
  private let revision: UInt64

  /// Validates the user words of a snapshot. Throws `unknownFormat` if they are not those of a store.
  package init(words: [UInt64]) throws(MVCCError) {
    func word(_ i: Int) -> UInt64 { i < words.count ? words[i] : 0 }
    format = try StoreFormat(word: word(StoreWord.format))
    revision = word(StoreWord.revision)
    let (compacted, removed) = (word(StoreWord.compactedRevision), word(StoreWord.removedRevision))
    guard (Store.firstRevision...StoreCheck.numberMax).contains(revision) else {
      throw .corrupt("revision \(revision) is out of range")
    }
    guard compacted <= revision, removed <= compacted else {
      throw .corrupt("inconsistent revisions: current \(revision), compacted at \(compacted), removed up to \(removed)")
    }
    for (name, place) in [("log entry", StoreWord.appliedIndex), ("term", StoreWord.appliedTerm)]
    where word(place) > StoreCheck.numberMax {
      throw .corrupt("\(name) \(word(place)) is out of range")
    }
  }

  /// Validates one entry of a tree. Entries of other trees are accepted.
  package func check(
    tree: String, _ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer
  ) throws(MVCCError) {
    switch tree {
    case "current": try check(try Version(record: value), before: nil)
    case "graveyard": try check(try Version(tombstone: value), before: nil)
    case "log": try checkRow(name, value)
    case "lease": try checkLease(name, value)
    case "meta": _ = try MetaName.alarm(name)
    default: return
    }
  }

  /// `replacedAt` is the revision that superseded `version`, or nil for a key's latest version.
  private func check(_ version: Version, before replacedAt: Revision?) throws(MVCCError) {
    let main = version.revision.main
    guard main > Store.firstRevision, main <= revision, replacedAt.map({ version.revision < $0 }) ?? true else {
      throw .corrupt("a version of revision \(main) in a store at \(revision)")
    }
    var newer = version.revision
    for level in 0..<version.head.linkCount {
      guard let link = version.head.link(level), link <= newer, link < version.revision else {
        throw .corrupt("a link of the version at \(main) does not lead back")
      }
      newer = link
    }
    guard !version.isTombstone else { return }
    let fields = try RecordFields(version.fields)
    guard fields.createRevision > Store.firstRevision, fields.createRevision <= main, fields.version > 0,
      fields.version <= main
    else {
      throw .corrupt(
        "invalid key-value pair: mod revision \(main), create revision \(fields.createRevision), version "
          + "\(fields.version)")
    }
  }

  private func checkRow(_ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(MVCCError) {
    let at = try LogKey.decode(name)
    guard at.main > Store.firstRevision, at.main <= revision, at.sub < UInt32.max else {
      throw .corrupt("a log row at \(at.main).\(at.sub) in a store at \(revision)")
    }
    let row = try LogRow(name, value)
    guard format == .links || !row.isLink else { throw .corrupt("a link at \(at.main).\(at.sub) in store format 1") }
    guard row.key.count > 0 else { throw .corrupt("the log row at \(at.main).\(at.sub) has no key") }
    if let replaced = try row.replacedVersion() { try check(replaced, before: at) }
  }

  private func checkLease(_ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(MVCCError) {
    _ = try LeaseName.id(name)
    if name.count == LeaseName.idSize {
      _ = try LeaseRecord(value)
    } else {
      var keys = LongLeaseKeys(value)
      while try keys.next() != nil {}
    }
  }
}

extension Database {
  /// Validates the user words and every entry of a server's store. Returns nil if the store is intact, or if the file
  /// is not a server's. O(n).
  package func storeProblem() -> MVCCError? {
    do throws(MVCCError) {
      let reader: ReaderHandle
      do { reader = try makeReader() } catch { throw .storage(error) }
      defer { reader.free() }
      let view = reader.pin()
      defer { reader.unpin() }
      // An embedded database has no MVCC format word.
      guard view.word(StoreWord.format) != 0 else { return nil }
      let check = try StoreCheck(words: view.words)
      for (tree, name) in view.treeNames.enumerated() {
        var cursor = view.tree(TreeID(UInt8(tree))).cursor()
        var isValid = try cursor.move(to: UnsafeRawBufferPointer(start: nil, count: 0))
        while isValid {
          let (key, record) = try cursor.pair
          try check.check(tree: name, key, record)
          isValid = try cursor.step()
        }
      }
      return nil
    } catch {
      return error
    }
  }
}
