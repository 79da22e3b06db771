// A salvage of a corrupt file saves all entries except the reported losses, and invents none.

import Foundation
import NeedletailBackend
import Testing

@testable import NeedletailSnapshot

struct SalvageTests {
  @Test(arguments: seeds(4)) func salvagingACorruptDatabaseFileEitherSavesEachEntryOrCountsItAsLost(seed: UInt64)
    throws
  {
    let directory = try TemporaryDirectory()
    var random = SeededGenerator(seed)
    let path = directory.file("db")
    let database = try openDatabase(path, pageSize: 512)
    try fill(database, &random, entries: 2000, largest: 5000)
    try database.checkpoint()
    let expected = try database.contents()
    database.close()
    let whole = try read(path)
    for round in 0..<6 {
      var bytes = whole
      if round == 5 { bytes.removeLast(whole.count / 2) }
      // After the meta and bitmap pages.
      for _ in 0..<round { bytes[10 * 512 + random.below(bytes.count / 4)] ^= 0xFF }
      try write(bytes, path)
      let salvage = try Salvage(path)
      let copy = directory.file("saved\(round)")
      _ = try salvage.backup(to: copy)
      try Database.restore(copy, to: copy + ".db")
      let restored = try openDatabase(copy + ".db")
      let found = try restored.contents()
      restored.close()
      #expect(found.words == expected.words && found.names == expected.names)
      for (i, pairs) in found.trees.enumerated() {
        let known = Dictionary(uniqueKeysWithValues: expected.trees[i].map { ($0.key, $0.value) })
        #expect(pairs.allSatisfy { known[$0.key] == $0.value }, "seed \(seed) round \(round): an entry that never was")
        let lost = salvage.losses.filter { $0.tree == found.names[i] }.reduce(0) { $0 + $1.entries }
        #expect(pairs.count + Int(lost) == known.count, "seed \(seed) round \(round): \(salvage.losses)")
      }
      if round == 0 { #expect(salvage.losses.isEmpty) }
    }
    #expect(directory.names.allSatisfy { !$0.contains("salvaged") }, "nothing is left of the copy")
  }
}
