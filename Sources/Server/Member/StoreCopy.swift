// Replaces this member's store with a copy of another's, when the member is too far behind to catch up from the log.
//
// The replacement is one commit of any size, whose pages spill to the file while it is open. Readers keep their
// snapshots. A crash or an error leaves the store unchanged.
import NeedletailBackend
import NeedletailMVCC
import NeedletailSnapshot

package struct StoreCopy {
  /// Receives a tree's index in `trees`, a key and its value.
  package typealias RecordHandler = (Int, UnsafeRawBufferPointer, UnsafeRawBufferPointer) throws(DatabaseError) -> Void

  private let trees: [String]
  private let words: [UInt64]
  private let forEachRecord: (RecordHandler) throws -> Void

  /// `forEachRecord` must produce each tree's records in key order.
  package init(trees: [String], words: [UInt64], forEachRecord: @escaping (RecordHandler) throws -> Void) {
    self.trees = trees
    self.words = words
    self.forEachRecord = forEachRecord
  }

  /// The content of a snapshot file, validated as it is read.
  package init(file path: String, goesOn: @escaping ContinuationCheck) throws(SnapshotError) {
    let reader = try SnapshotReader(path)
    let validate = try StoreValidator.entryCheck(reader.header)
    self.init(trees: reader.header.trees.map(\.name), words: reader.header.words) { take in
      while try reader.next({ (tree, key, value) throws(SnapshotError) in
        try validate(tree, key, value)
        do throws(DatabaseError) { try take(tree, key, value) } catch { throw .database(error) }
      }) {
        guard goesOn() else { throw SnapshotError.cancelled }
      }
    }
  }

  /// Replaces the batch's content with the copy, but keeps this member's ID and disk ID. Large rows become links
  /// again. Returns the new member table.
  func write(to batch: WriteBatch, of store: Store, diskID: UInt64) throws -> MemberTable {
    guard words[StoreWord.clusterID] == batch.word(StoreWord.clusterID),
      StoreFormat(rawValue: words[StoreWord.format]) != nil,
      words[StoreWord.appliedIndex] > batch.word(StoreWord.appliedIndex)
    else {
      throw SnapshotError.library("the snapshot belongs to another cluster, or is not newer than this member's data")
    }
    try batch.emptyTrees()
    let ids = try trees.map { try batch.openTree($0) }
    let rows = RowConverter(store.geometry)
    try forEachRecord { (tree, key, value) throws(DatabaseError) in
      if ids[tree] == store.log {
        try rows.convert(key, value) { (key, value) throws(DatabaseError) in try batch.append(store.log, key, value) }
      } else {
        try batch.append(ids[tree], key, value)
      }
      try batch.spillIfNeeded()
    }
    for i in 0..<StoreWord.count where i != StoreWord.memberID { batch.setWord(i, words[i]) }
    batch.setWord(StoreWord.format, StoreFormat.newest.rawValue)
    let theirs = try MemberTable(try batch.view(try batch.openTree(MemberTable.treeName)))
    var table = theirs
    table.diskID = diskID
    // This tells a start that finds the database ahead of the WAL that no entries were lost.
    if !mutant(.installWithoutLogBegin) { table.logBegin = words[StoreWord.appliedIndex] }
    try table.save(batch, replacing: theirs)
    return table
  }
}
