// Describes the store in a snapshot from the user words in its header, and validates the snapshot's content.
import NeedletailBackend
import NeedletailMVCC
import NeedletailSnapshot

package enum StoreFields {
  /// A server's snapshots have format 1, whose rows do not depend on the page size.
  package static func prepare(_ header: inout SnapshotHeader) -> EntryRewrite? {
    header.store = describe(header.words)
    guard header.words[StoreWord.format] == StoreFormat.links.rawValue else { return nil }
    header.words[StoreWord.format] = StoreFormat.copies.rawValue
    return EntryRewrite(tree: RowConverter.treeName, head: RowConverter.unlink)
  }

  /// All fields are zero if the words do not belong to a server's store.
  private static func describe(_ words: [UInt64]) -> StoreInformation {
    var store = StoreInformation()
    guard words.count > StoreWord.format, words[StoreWord.format] != 0 else { return store }
    store.clusterID = words[StoreWord.clusterID]
    store.memberID = words[StoreWord.memberID]
    store.revision = words[StoreWord.revision]
    store.compactedRevision = words[StoreWord.compactedRevision]
    store.index = words[StoreWord.appliedIndex]
    store.term = words[StoreWord.appliedTerm]
    return store
  }
}

package enum StoreValidator {
  /// Checks the store's content, beyond the engine's own checks. Nil if it is intact, or if the database is not a
  /// server's.
  package static func problem(of source: some EntrySource) -> String? {
    guard source.header.words[StoreWord.format] != 0 else { return nil }
    let check: StoreCheck
    do { check = try StoreCheck(words: source.header.words) } catch { return text(error) }
    for (tree, name) in source.header.trees.map(\.name).enumerated() {
      do throws(SnapshotError) {
        try source.forEach(inTree: tree) { (key, value) throws(SnapshotError) in
          do throws(MVCCError) { try check.check(tree: name, key, value) } catch { throw .library(text(error)) }
        }
      } catch { return "\(error)" }
    }
    return nil
  }

  /// Reads a snapshot to its end, and validates all its content.
  package static func verify(_ reader: SnapshotReader) throws(SnapshotError) {
    let check = try entryCheck(reader.header)
    while try reader.next(check) {}
  }

  /// Validates the header, and returns a function that validates the entries.
  package static func entryCheck(_ header: SnapshotHeader) throws(SnapshotError) -> SnapshotEntryCheck {
    guard header.words[StoreWord.format] != 0 else { return { (_, _, _) throws(SnapshotError) in } }
    let check: StoreCheck
    do { check = try StoreCheck(words: header.words) } catch { throw rejection(error) }
    let names = header.trees.map(\.name)
    return { (tree, key, value) throws(SnapshotError) in
      do throws(MVCCError) { try check.check(tree: names[tree], key, value) } catch { throw rejection(error) }
    }
  }

  private static func rejection(_ error: MVCCError) -> SnapshotError {
    .library("the snapshot's checksums match, but its content is invalid: \(text(error)); take another one")
  }

  private static func text(_ error: MVCCError) -> String {
    if case .corrupt(let what) = error { what } else { "\(error)" }
  }
}
