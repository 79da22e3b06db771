// Backups, copies and salvages of databases with compressed trees.

import Foundation
import NeedletailBackend
import Testing

@testable import NeedletailSnapshot

/// A tree as programs see it.
private struct Decoded: Equatable {
  var isCompressed: Bool
  var pairs: [Contents.Pair] = []
}

private let packed = String(repeating: "packed", count: 8)

private func texts(_ count: Int, topic: Int = 0) -> [Contents.Pair] {
  var random = SeededGenerator(1)
  return (0..<count).map {
    .init(key: [UInt8($0)], value: ($0 % 10 == 3 ? [0xC1] : []) + random.text(400, topic: topic))
  }
}

extension Database {
  /// A compressed tree gets its dictionary first.
  fileprivate func add(_ name: String, _ tree: Decoded, topic: Int = 0) throws {
    var random = SeededGenerator(0)
    let sample = try random.text(16 << 10, topic: topic).withUnsafeBytes { text in
      try TrainingSample(count: 1) { _ in text }
    }
    try update { update in
      let handle = try update.anyTree(name, createsCompressed: tree.isCompressed)
      try update.train(emptyTree: name, on: sample)
      for pair in tree.pairs {
        let (key, value) = (pair.key, pair.value)
        try update.putValue(key.span.bytes, value.span.bytes, in: handle)
      }
    }
  }

  fileprivate func decoded() throws -> [String: Decoded] {
    try read { snapshot in
      let view = try snapshot.view()
      var trees: [String: Decoded] = [:]
      for name in try view.allTreeNames() {
        var tree = Decoded(isCompressed: try view.isCompressed(name))
        try view.forEachEntry(of: name) { tree.pairs.append(.init(key: [UInt8]($0), value: [UInt8]($1))) }
        trees[name] = tree
      }
      return trees
    }
  }
}

struct CompressedCopyTests {
  private let directory: TemporaryDirectory
  private let database: Database

  init() throws {
    directory = try TemporaryDirectory()
    database = try openDatabase(directory.file("db"), pageSize: 512)
  }

  private func format(ofBackup name: String) throws -> UInt8 {
    try database.backup(to: directory.file(name))
    return try read(directory.file(name))[8]
  }

  /// With 48 other trees, no name in the snapshot's header shows that a tree is compressed.
  @Test(arguments: ["t", packed], [0, 48])
  func onlyABackupWithCompressedTreesHasFormatThreeAndCopiesKeepThemReadable(name: String, otherTrees: Int) throws {
    try database.update { update in for i in 0..<otherTrees { try update.put("k", "v", in: update.tree("\(i)")) } }
    #expect(try format(ofBackup: "before") == 2)
    try database.add(name, Decoded(isCompressed: true, pairs: texts(50)))
    let expected = try database.decoded()
    #expect(expected[name] == Decoded(isCompressed: true, pairs: texts(50)))
    #expect(try format(ofBackup: "with") == 3)
    try Database.restore(directory.file("with"), to: directory.file("restored"), pageSize: 4096)
    try database.compact(to: directory.file("compacted"))
    for file in ["restored", "compacted"] {
      let copy = try Database.open(directory.file(file))
      #expect(try copy.decoded() == expected && copy.check().isClean)
      #expect(try copy.contents().trees == database.contents().trees, "the stored bytes are copied as they are")
    }
    try database.update { _ = try $0.dropTree(name) }
    #expect(try format(ofBackup: "after") == 2)
  }

  @Test(arguments: [true, false, nil]) func recodingChangesOnlyTheFormOfTrees(compresses: Bool?) throws {
    let index = (0..<20).map { Contents.Pair(key: [UInt8($0)], value: []) }
    var trees = [
      "plain": Decoded(isCompressed: false, pairs: texts(100)), packed: Decoded(isCompressed: false, pairs: texts(100)),
      "coded": Decoded(isCompressed: true, pairs: texts(100)),
      packed + "2": Decoded(isCompressed: true, pairs: texts(100)),
      "empty": Decoded(isCompressed: false), "empty and coded": Decoded(isCompressed: true),
      "index": Decoded(isCompressed: false, pairs: index),
      keyTypesTree: Decoded(isCompressed: false, pairs: texts(100)),
    ]
    for name in trees.keys.sorted() { try database.add(name, trees[name]!) }
    try database.write { $0.setWord(3, 77) }
    try database.entries().recode(
      to: directory.file("copy"), pageSize: 1024, compresses: { _ in compresses }, progress: nil)
    for name in trees.keys where !["empty", "index", keyTypesTree].contains(name) {
      if let compresses { trees[name]?.isCompressed = compresses }
    }
    let copy = try Database.open(directory.file("copy"))
    #expect(try copy.decoded() == trees && copy.check().isClean)
    #expect(try copy.contents().words[3] == 77 && copy.pageSize == 1024)
    #expect(try copy.backup(to: directory.file("backup")).hasCompressedTrees == (compresses != false))
    // These trees are too small to train by themselves.
    for tree in try copy.treeStatistics() where tree.isCompressed && tree.entries > 0 {
      #expect(tree.valueBytes < tree.uncompressedValueBytes / 2, "\(tree.name)")
    }
  }

  @Test func aCancelledRecodingLeavesNoFile() throws {
    try database.update { update in for i in 0..<1100 { try update.put("\(i)", "value", in: update.tree("t")) } }
    let (entries, before) = (try database.entries(), directory.names)
    #expect(throws: SnapshotError.cancelled) {
      try entries.recode(to: directory.file("copy"), pageSize: nil, compresses: { _ in true }, progress: { _ in false })
    }
    #expect(directory.names == before)
  }

  // MARK: Salvage

  /// Damages the first tree's record (0) or dictionary (1), and returns what a salvage makes of the file.
  private func salvage(damaging number: UInt8?) throws -> (database: Database, losses: [Salvage.Loss]) {
    let contents = try database.contents()
    let entries = contents.trees[try #require(contents.names.firstIndex(of: CompressedName.suffix))]
    // The copy has no replaced pages, and so holds the entry only once.
    let path = directory.file("damaged")
    try database.compact(to: path)
    if let number {
      let entry = try #require(entries.first { $0.key.first == number })
      var bytes = try read(path)
      let range = try #require(Data(bytes).range(of: Data(entry.value.suffix(100))))
      bytes[range.lowerBound] ^= 0xFF
      try write(bytes, path)
    }
    let salvage = try Salvage(path)
    _ = try salvage.backup(to: directory.file("saved"))
    #expect(directory.names.allSatisfy { !$0.contains("salvaged") })
    try Database.restore(directory.file("saved"), to: directory.file("restored"))
    let restored = try Database.open(directory.file("restored"))
    #expect(try restored.check().isClean)
    try restored.entries().checkValues()
    return (restored, salvage.losses)
  }

  @Test func salvagingAnIntactFileKeepsItsCompressedTrees() throws {
    try database.add("a", Decoded(isCompressed: true, pairs: texts(50)))
    let (restored, losses) = try salvage(damaging: nil)
    #expect(try losses == [] && restored.contents() == database.contents())
  }

  @Test(arguments: ["a", packed]) func aDamagedDictionaryLosesOnlyTheValuesThatNeedIt(name: String) throws {
    // The dictionary does not know the second topic, so those values have no codes.
    let uncoded = Array(texts(50, topic: 1)[30...])
    try database.add(name, Decoded(isCompressed: true, pairs: texts(30) + uncoded))
    try database.add("z", Decoded(isCompressed: true, pairs: texts(50, topic: 2)), topic: 2)
    try database.add("plain", Decoded(isCompressed: false, pairs: texts(5)))
    var expected = try database.decoded()
    expected[name]?.pairs = uncoded
    let (restored, losses) = try salvage(damaging: 1)
    #expect(try restored.decoded() == expected)
    #expect(losses.filter { $0.tree == name }.map(\.entries) == [30])
  }

  /// The put that trains is stored without codes, so a tree's newest dictionary may have no values yet.
  @Test(arguments: [0, 1] as [UInt8]) func aTreeStillCompressesAfterLosingAnEntryThatNoValueNeeds(number: UInt8) throws
  {
    let tree = Decoded(isCompressed: true, pairs: texts(20, topic: 1))
    try database.add("a", tree)
    let restored = try salvage(damaging: number).database
    #expect(try restored.decoded() == ["a": tree])
    var random = SeededGenerator(2)
    try restored.update { update in
      for i in 100..<UInt8(103) {
        let (key, value) = ([i], random.text(600_000))
        try update.putValue(key.span.bytes, value.span.bytes, in: update.anyTree("a"))
      }
    }
    let statistics = try restored.treeStatistics()[0]
    #expect(statistics.valueBytes < statistics.uncompressedValueBytes)
  }
}
