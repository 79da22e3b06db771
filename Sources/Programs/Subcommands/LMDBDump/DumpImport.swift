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
  private var isNewFile = false
  private var separatesDefault: Bool { trees.contains(Array(DumpFormat.separateDefaultMark.utf8)) }

  init(_ reader: DumpReader, progress: @escaping (_ entries: UInt64) -> Void) {
    self.reader = reader
    self.reader.acceptsAllKinds = true
    self.progress = progress
  }

  /// The signs that the dump's data is not all of the original's.
  var losses: [String] {
    let names =
      "the dump seems to list named databases (\(unmatchedRecords)) without their contents, and their names become keys "
      + "of the tree default. To import their contents, use mdb_dump -a"
    let ambiguity = reader.ambiguousLine.map {
      "line \($0): a backslash was read as an escape, but some versions of mdb_dump -p do not escape backslashes. To be "
        + "sure of the data, dump without -p"
    }
    let trimming = reader.trimmedLine.map {
      "line \($0): an editor seems to have removed trailing spaces. Keys and values that ended in a space have lost it. "
        + "To be sure of the data, dump without -p"
    }
    return [unmatchedRecords > 0 ? names : nil, ambiguity, trimming].compactMap { $0 }
  }

  /// Imports the whole dump in one update, so that a failure changes nothing. Any of `losses` is one, unless `acceptsLoss`.
  mutating func run(into database: Database, acceptsLoss: Bool = false) throws {
    trees = try Self.trees(of: database)
    isNewFile = trees.isEmpty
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
      if let loss = losses.first, !acceptsLoss {
        throw DumpError("\(loss). To import it as it is, add --allow-incomplete")
      }
    }
  }

  private mutating func load(_ section: DumpReader.Section, _ update: borrowing Update) throws {
    if let name = section.name { names.insert(Array(name.utf8)) } else { hasUnnamed = true }
    let sharesTree = hasUnnamed && names.contains(Array(DumpFormat.unnamedTree.utf8))
    // Programs of an older file may know the unnamed database as `default`, so only a new file can separate the two.
    if sharesTree, isNewFile, section.name != nil { trees.insert(Array(DumpFormat.separateDefaultMark.utf8)) }
    if separatesDefault {
      _ = try update.tree(DumpFormat.separateDefaultMark)
    } else if sharesTree {
      throw DumpError(
        line: reader.line,
        "the unnamed database and the database '\(DumpFormat.unnamedTree)' would share one tree: "
          + "change the name in the dump's database= line")
    }
    let tree = try update.anyTree(claimTree(for: section))
    let kind = section.kind
    var previous: DatabaseKind.Entry?
    while try reader.nextEntry() {
      let entry = (key: reader.key, value: reader.value)
      if kind.hasIntegers {
        // The tree may have older entries, and the dump may be unsorted.
        if previous == nil || (kind.hasIntegerValues && previous?.key != entry.key) {
          previous = try Self.neighbour(of: entry.key, kind, in: tree, update)
        }
        try checkSizes(of: entry, beside: previous, in: section)
        previous = entry
      }
      let stored = kind.encode(entry)
      try Self.store(stored.key, stored.value, in: tree, update)
      if section.name == nil, DumpFormat.isDatabaseRecord(reader.value) { unmatchedRecords += 1 }
      entries += 1
      progress(entries)
    }
  }

  /// A name stands for one tree only, whatever its flags.
  private mutating func claimTree(for section: DumpReader.Section) throws(DumpError) -> String {
    let (name, kind) = (section.name ?? DumpFormat.unnamedTree, section.kind)
    let stem = section.name == DumpFormat.unnamedTree && separatesDefault ? DumpFormat.separateDefault : name
    guard kind == .plain || stem != DumpFormat.unnamedTree else {
      throw DumpError(
        line: reader.line,
        "the tree '\(name)' cannot have \(kind.hasIntegers ? Self.flags(of: kind) : "duplicates"): "
          + "give the database another name in a database= line of the dump")
    }
    for other in DatabaseKind.allCases where other != kind && trees.contains(Array(other.tree(for: stem).utf8)) {
      let difference =
        kind.hasIntegers || other.hasIntegers
        ? "with \(Self.flags(of: other)), but the dump has \(Self.flags(of: kind))"
        : "\(other.hasDuplicates ? "with" : "without") duplicates"
      throw DumpError(
        line: reader.line, "the tree '\(name)' exists \(difference): change the name in the dump's database= line")
    }
    let tree = kind.tree(for: stem)
    trees.insert(Array(tree.utf8))
    return tree
  }

  private static func flags(of kind: DatabaseKind) -> String {
    kind == .plain ? "no flags" : kind.flags.joined(separator: " and ")
  }

  private func checkSizes(
    of entry: DatabaseKind.Entry, beside other: DatabaseKind.Entry?, in section: DumpReader.Section
  ) throws(DumpError) {
    guard let fault = section.kind.sizeFault(of: entry, beside: other) else { return }
    throw DumpError(
      line: fault.isInKey ? reader.line - 1 : reader.line,
      "database '\(section.name ?? "")' has \(fault.reason): correct the entry, or dump the others with mdb_dump -s")
  }

  /// An entry of the tree, which has `key` if any has. Its value is left out unless it is a duplicate.
  private static func neighbour(
    of key: [UInt8], _ kind: DatabaseKind, in tree: TreeName, _ update: borrowing Update
  ) throws(DatabaseError) -> DatabaseKind.Entry? {
    let start = kind.encode((key, [])).key
    var cursor = try update.cursor(in: tree)
    if try !cursor.seek(start.span.bytes) { _ = try cursor.last() }
    guard let found = try cursor.key() else { return nil }
    return kind.decode((found.withUnsafeBytes { Array($0) }, []))
  }

  private static func store(
    _ key: [UInt8], _ value: [UInt8], in tree: TreeName, _ update: borrowing Update
  ) throws(DatabaseError) {
    do {
      // Dumps are normally sorted, and appending leaves pages full.
      return try update.putValue(key.span.bytes, value.span.bytes, in: tree, appends: true)
    } catch {
      guard error == .unsorted else { throw error }
    }
    try update.putValue(key.span.bytes, value.span.bytes, in: tree)
  }

  private static func trees(of database: Database) throws(DatabaseError) -> Set<[UInt8]> {
    var reader = try database.reader()
    let snapshot = reader.begin()
    return Set(try snapshot.treeNames().map { Array($0.utf8) })
  }

  /// LMDB's records of named databases are not user data. Only a matching name proves that an entry is one.
  private mutating func deleteDatabaseRecords(_ update: borrowing Update) throws(DatabaseError) {
    let tree = try update.anyTree(DumpFormat.unnamedTree)
    for name in names {
      guard let value = try update.value(of: name.span.bytes, in: tree), DumpFormat.isDatabaseRecord(value) else {
        continue
      }
      _ = try update.delete(name.span.bytes, in: tree)
      guard unmatchedRecords > 0 else { continue }
      unmatchedRecords -= 1
      entries -= 1
    }
  }
}
