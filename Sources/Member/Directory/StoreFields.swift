// What a snapshot's header says of the server's store, from the user words that it carries; and whether a server can
// have written what is in it.
import NeedletailBackend
import NeedletailMVCC
import NeedletailSnapshot

package enum StoreFields {
  /// All zero where the words are not those of a store.
  package static func describe(_ words: [UInt64]) -> StoreInformation {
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

package enum StoreJudge {
  /// Why the database file is none that a server wrote, beyond what the engine checks; nil where it is sound, or no
  /// server's.
  package static func problem(of database: Database) -> String? { database.storeProblem().map(text) }

  /// Reads a snapshot to its end, and judges all that is in it.
  package static func verify(_ reader: SnapshotReader) throws(SnapshotError) {
    let check = try entryCheck(reader.header)
    while try reader.next(check) {}
  }

  /// Judges the header, and gives what judges the entries.
  package static func entryCheck(_ header: SnapshotHeader) throws(SnapshotError) -> SnapshotEntryCheck {
    guard header.words[StoreWord.format] != 0 else { return { (_, _, _) throws(SnapshotError) in } }
    let check: StoreCheck
    do { check = try StoreCheck(words: header.words) } catch { throw refusal(error) }
    let names = header.trees.map(\.name)
    return { (tree, key, value) throws(SnapshotError) in
      do throws(MVCCError) { try check.check(tree: names[tree], key, value) } catch { throw refusal(error) }
    }
  }

  private static func refusal(_ error: MVCCError) -> SnapshotError {
    .library("the snapshot's checksums match, but its content is invalid: \(text(error)); take another one")
  }

  private static func text(_ error: MVCCError) -> String {
    if case .corrupt(let what) = error { what } else { "\(error)" }
  }
}
