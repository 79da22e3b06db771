// Copies the entries of a dump, or JSON lines, into trees.

import NeedletailBackend
import NeedletailDumps

struct DumpImport {
  private(set) var entries: UInt64 = 0
  /// The entries of the unnamed database that seem to describe a named database which was not imported.
  private(set) var unmatchedRecords = 0
  private let reader: RecordReader
  /// The argument of `--tree`.
  private let destination: String?
  private let progress: (_ entries: UInt64) -> Void
  private var hasUnnamed = false
  private var names: Set<[UInt8]> = []
  /// The trees of the file, including those of earlier sections.
  private var trees: Set<[UInt8]> = []
  private var isNewFile = false
  private var separatesDefault: Bool { trees.contains(Array(DumpFormat.separateDefaultMark.utf8)) }

  init(_ reader: RecordReader, into destination: String? = nil, progress: @escaping (_ entries: UInt64) -> Void) {
    (self.reader, self.destination) = (reader, destination)
    reader.dump.acceptsAllKinds = true
    self.progress = progress
  }

  /// The signs that the dump's data is not all of the original's.
  var losses: [String] {
    let names =
      "the dump seems to list named databases (\(unmatchedRecords)) without their contents, and their names become keys "
      + "of the tree default. To import their contents, use mdb_dump -a"
    let ambiguity = reader.dump.ambiguousLine.map {
      "line \($0): a backslash was read as an escape, but some versions of mdb_dump -p do not escape backslashes. To be "
        + "sure of the data, dump without -p"
    }
    let trimming = reader.dump.trimmedLine.map {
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
      var sections = 0
      do {
        while let section = try reader.nextSection() {
          guard sections == 0 || destination == nil else {
            throw DumpError(line: reader.line, "the dump has several databases, but --tree takes one: omit --tree")
          }
          sections += 1
          try reader.isJSON ? loadLines(update) : load(section, update)
        }
      } catch let error as DatabaseError {
        throw reader.line == 0 ? DumpError("\(error)") : DumpError(line: reader.line, "\(error)")
      }
      guard sections > 0 else {
        throw DumpError("the input is empty; if it is from mdb_dump -a, which omits the unnamed database, omit -a")
      }
      if !reader.isJSON, hasUnnamed || hadUnnamed { try deleteDatabaseRecords(update) }
      if let loss = losses.first, !acceptsLoss {
        throw DumpError("\(loss). To import it as it is, add --allow-incomplete")
      }
    }
  }

  /// JSON lines have no flags, so they take those of the tree that exists.
  private mutating func loadLines(_ update: borrowing Update) throws {
    let name = destination ?? ""
    let tree = try existingDestination() ?? UserTree(name.isEmpty ? DumpFormat.unnamedTree : name)
    try loadEntries(into: update.anyTree(tree.tree), tree.kind, name: tree.name, mayHaveRecords: false, update)
  }

  private func existingDestination() throws(DumpError) -> UserTree? {
    try UserTree.one(named: destination ?? "", among: trees.map { String(decoding: $0, as: UTF8.self) })
  }

  private mutating func load(_ original: DumpReader.Section, _ update: borrowing Update) throws {
    var section = original
    if let destination {
      let isUnnamed = try existingDestination()?.isUnnamed ?? (destination == DumpFormat.unnamedTree)
      section.name = isUnnamed || destination.isEmpty ? nil : destination
    }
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
    try loadEntries(into: tree, section.kind, name: section.name ?? "", mayHaveRecords: original.name == nil, update)
  }

  private mutating func loadEntries(
    into tree: TreeName, _ kind: DatabaseKind, name: String, mayHaveRecords: Bool, _ update: borrowing Update
  ) throws {
    var previous: DatabaseKind.Entry?
    while try reader.nextEntry() {
      if kind == .plain {
        try reader.withEntry { try Self.store($0.bytes, $1.bytes, in: tree, update) }
      } else {
        let entry = reader.withEntry { (key: Array($0), value: Array($1)) }
        if kind.hasIntegers {
          // The tree may have older entries, and the input may be unsorted.
          if previous == nil || (kind.hasIntegerValues && previous?.key != entry.key) {
            previous = try Self.neighbour(of: entry.key, kind, in: tree, update)
          }
          try checkSizes(of: entry, beside: previous, kind, name: name)
          previous = entry
        }
        let (key, value) = kind.encode(entry)
        try Self.store(key.span.bytes, value.span.bytes, in: tree, update)
      }
      if mayHaveRecords, DumpFormat.isDatabaseRecord(reader.dump.value) { unmatchedRecords += 1 }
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
    of entry: DatabaseKind.Entry, beside other: DatabaseKind.Entry?, _ kind: DatabaseKind, name: String
  ) throws(DumpError) {
    guard let fault = kind.sizeFault(of: entry, beside: other) else { return }
    let advice =
      reader.isJSON
      ? "give its little-endian bytes in base64" : "correct the entry, or dump the others with mdb_dump -s"
    throw DumpError(
      line: fault.isInKey ? reader.keyLine : reader.line, "database '\(name)' has \(fault.reason): \(advice)")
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
    _ key: RawSpan, _ value: RawSpan, in tree: TreeName, _ update: borrowing Update
  ) throws(DatabaseError) {
    do {
      // Dumps are normally sorted, and appending leaves pages full.
      return try update.putValue(key, value, in: tree, appends: true)
    } catch {
      guard error == .unsorted else { throw error }
    }
    try update.putValue(key, value, in: tree)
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
      guard let value = try update.value(of: name.span.bytes, in: tree),
        value.withUnsafeBytes(DumpFormat.isDatabaseRecord)
      else {
        continue
      }
      _ = try update.delete(name.span.bytes, in: tree)
      guard unmatchedRecords > 0 else { continue }
      unmatchedRecords -= 1
      entries -= 1
    }
  }
}
