// Another member's store in the place of this one's, for a member that is too far behind for the log of the others.
//
// It is one commit of any size: its pages go to the file while it is open, readers go on with what they had, and a crash or an error
// leaves the store as it was.
import NeedletailBackend
import NeedletailMVCC
import NeedletailSnapshot

package struct StoreCopy {
  /// Is given a tree's place among `trees`, a key and its value.
  package typealias Taker = (Int, UnsafeRawBufferPointer, UnsafeRawBufferPointer) throws(DatabaseError) -> Void

  private let trees: [String]
  private let words: [UInt64]
  private let forEachRecord: (Taker) throws -> Void

  /// `forEachRecord` gives each tree's records in the order of their keys.
  package init(trees: [String], words: [UInt64], forEachRecord: @escaping (Taker) throws -> Void) {
    self.trees = trees
    self.words = words
    self.forEachRecord = forEachRecord
  }

  /// What a snapshot file holds, judged as it is read.
  package init(file path: String, goesOn: @escaping GoesOn) throws(SnapshotError) {
    let reader = try SnapshotReader(path)
    let judge = try StoreJudge.entryCheck(reader.header)
    self.init(trees: reader.header.trees.map(\.name), words: reader.header.words) { take in
      while try reader.next({ (tree, key, value) throws(SnapshotError) in
        try judge(tree, key, value)
        do throws(DatabaseError) { try take(tree, key, value) } catch { throw .database(error) }
      }) {
        guard goesOn() else { throw SnapshotError.cancelled }
      }
    }
  }

  /// Has the batch hold this and nothing else, but for who the member is. Returns its members.
  func write(to batch: WriteBatch, diskID: UInt64) throws -> MemberTable {
    guard [StoreWord.clusterID, StoreWord.format].allSatisfy({ words[$0] == batch.word($0) }),
      words[StoreWord.appliedIndex] > batch.word(StoreWord.appliedIndex)
    else {
      throw SnapshotError.library("the snapshot belongs to another cluster, or is not newer than this member's data")
    }
    try batch.emptyTrees()
    let ids = try trees.map { try batch.openTree($0) }
    try forEachRecord { (tree, key, value) throws(DatabaseError) in
      try batch.append(ids[tree], key, value)
      try batch.relieve()
    }
    for i in 0..<StoreWord.count where i != StoreWord.memberID { batch.setWord(i, words[i]) }
    let theirs = try MemberTable(try batch.view(try batch.openTree(MemberTable.treeName)))
    var table = theirs
    table.diskID = diskID
    // A start that finds the tree ahead of its log knows by this that nothing was lost.
    if !mutant(.installWithoutLogBegin) { table.logBegin = words[StoreWord.appliedIndex] }
    try table.save(batch, replacing: theirs)
    return table
  }
}
