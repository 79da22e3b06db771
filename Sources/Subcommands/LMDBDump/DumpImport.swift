// Copies the entries of a dump into trees.

import NeedletailBackend
import NeedletailDumps

struct DumpImport {
  private(set) var entries: UInt64 = 0
  /// The entries of the unnamed database that seem to describe a named database which was not imported.
  private(set) var unmatchedRecords = 0
  private(set) var reader: DumpReader
  private let progress: (_ entries: UInt64) -> Void
  private var hasUnnamed = false
  private var names: Set<[UInt8]> = []
  /// The trees of the file, including those of earlier sections.
  private var trees: Set<[UInt8]> = []

  init(_ reader: DumpReader, progress: @escaping (_ entries: UInt64) -> Void) {
    self.reader = reader
    self.reader.acceptsDuplicates = true
    self.progress = progress
  }

  /// Imports the whole dump in one update, so that a failure changes nothing.
  mutating func run(into database: Database) throws {
    trees = try Self.trees(of: database)
    // An earlier import of the unnamed database may have left records of this dump's databases.
    let hadUnnamed = trees.contains(Array(DumpFormat.unnamedTree.utf8))
    try database.update(.durable) { update in
      do {
        while let section = try reader.nextSection() { try load(section, update) }
      } catch let error as DatabaseError {
        throw DumpError(line: reader.line, "\(error)")
      }
      guard hasUnnamed || !names.isEmpty else {
        throw DumpError("the input is empty; if the LMDB environment has no named databases, run mdb_dump without -a")
      }
      if hasUnnamed || hadUnnamed { try deleteDatabaseRecords(update) }
    }
  }

  private mutating func load(_ section: DumpReader.Section, _ update: borrowing Update) throws {
    if let name = section.name { names.insert(Array(name.utf8)) } else { hasUnnamed = true }
    if hasUnnamed, names.contains(Array(DumpFormat.unnamedTree.utf8)) {
      throw DumpError(
        line: reader.line,
        "the unnamed database and the database '\(DumpFormat.unnamedTree)' would share one tree: "
          + "change the name in the dump's database= line")
    }
    let tree = try update.tree(claimTree(for: section))
    while try reader.nextEntry() {
      if section.hasDuplicates {
        try Self.store(Duplicates.join(reader.key, reader.value), [], in: tree, update)
      } else {
        try Self.store(reader.key, reader.value, in: tree, update)
      }
      if section.name == nil, DumpFormat.isDatabaseRecord(reader.value) { unmatchedRecords += 1 }
      entries += 1
      progress(entries)
    }
  }

  /// A name stands for a plain tree or for one with duplicates, never for both.
  private mutating func claimTree(for section: DumpReader.Section) throws(DumpError) -> String {
    let name = section.name ?? DumpFormat.unnamedTree
    guard !section.hasDuplicates || name != DumpFormat.unnamedTree else {
      throw DumpError(
        line: reader.line,
        "the tree '\(name)' cannot have duplicates: give the database another name in a database= line of the dump")
    }
    let marked = Duplicates.tree(for: name)
    let (tree, other) = section.hasDuplicates ? (marked, name) : (name, marked)
    guard !trees.contains(Array(other.utf8)) else {
      throw DumpError(
        line: reader.line,
        "the tree '\(name)' exists \(section.hasDuplicates ? "without" : "with") duplicates: "
          + "change the name in the dump's database= line")
    }
    trees.insert(Array(tree.utf8))
    return tree
  }

  private static func store(
    _ key: [UInt8], _ value: [UInt8], in tree: TreeName, _ update: borrowing Update
  ) throws(DatabaseError) {
    do {
      // Dumps are normally sorted, and appending leaves pages full.
      return try update.append(key.span.bytes, value.span.bytes, in: tree)
    } catch {
      guard error == .unsorted else { throw error }
    }
    try update.put(key.span.bytes, value.span.bytes, in: tree)
  }

  private static func trees(of database: Database) throws(DatabaseError) -> Set<[UInt8]> {
    var reader = try database.reader()
    let snapshot = reader.begin()
    return Set(try snapshot.treeNames().map { Array($0.utf8) })
  }

  /// LMDB's records of named databases are not user data. Only a matching name proves that an entry is one.
  private mutating func deleteDatabaseRecords(_ update: borrowing Update) throws(DatabaseError) {
    let tree = try update.tree(DumpFormat.unnamedTree)
    for name in names {
      guard let value = try update.get(name.span.bytes, in: tree), DumpFormat.isDatabaseRecord(value) else { continue }
      _ = try update.delete(name.span.bytes, in: tree)
      guard unmatchedRecords > 0 else { continue }
      unmatchedRecords -= 1
      entries -= 1
    }
  }
}
