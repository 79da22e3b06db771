// The input of `needletail db import`. Parsing does not depend on how the text is split into chunks. A failed import
// changes nothing. A successful one stores what was parsed, and its export imports to the same contents.

@testable import NeedletailBackend
@testable import NeedletailDumps
@testable import NeedletailSimulator
@testable import NeedletailSubcommands

private let unnamed = Array(DumpFormat.unnamedTree.utf8)

func fuzzDump(_ bytes: UnsafeRawBufferPointer) {
  var input = Input(bytes)
  let (chunkSize, mutations) = (1 + Int(input.byte()), input.byte())
  let before: Contents = input.pick([[:], [[0x61]: [[1]: [2]]], [unnamed: [[0x61]: [3]]]])
  let encoding: DumpEncoding = input.bool() ? .print : .bytevalue
  do {
    let sections = DumpText.sections(&input)
    var text = try DumpText.encode(sections, &input)
    precondition(parse(text, chunkSize) == .success(sections), "a valid dump is misread")
    for _ in 0..<mutations & 3 { DumpText.mutate(&text, &input) }
    if mutations > 250 { text = input.rest() }
    let parsed = parse(text, chunkSize)
    precondition(parsed == parse(text, .max), "the result depends on the chunk size")

    let database = try emptyDatabase()
    defer { database.close() }
    try database.add(before)
    let expected = (try? parsed.get()).flatMap { importing($0, into: before) }
    let error = try load(text, into: database)
    // The model knows only dumps.
    if error == nil, isJSON(text) { return }
    precondition(
      (error == nil) == (expected != nil), "unexpected result of the import: \(error?.description ?? "success")")
    let after = try database.allContents()
    precondition(after == expected ?? before, "the import has stored other contents")
    try checkRoundTrip(database, after, encoding)
  } catch {
    fatalError("unexpected error: \(error)")
  }
}

private func emptyDatabase() throws -> Database {
  try Database(store: SimulatedPageStore(capacity: 4 << 20), path: "fuzz", options: Moments.options)
}

private func source(_ text: [UInt8], _ chunkSize: Int) -> ChunkSource {
  var rest = text[...]
  return {
    defer { rest = rest.dropFirst(min(chunkSize, rest.count)) }
    return Array(rest.prefix(chunkSize))
  }
}

private func isJSON(_ text: [UInt8]) -> Bool {
  let reader = RecordReader(read: source(text, .max))
  _ = try? reader.nextSection()
  return reader.isJSON
}

private func parse(_ text: [UInt8], _ chunkSize: Int) -> Result<[DumpSection], DumpError> {
  var reader = DumpReader(LineReader(read: source(text, chunkSize)))
  reader.acceptsAllKinds = true
  var sections: [DumpSection] = []
  do {
    while let header = try reader.nextSection() {
      var section = DumpSection(name: header.name.map { Array($0.utf8) }, kind: header.kind)
      while try reader.nextEntry() { section.entries.append(.init(key: Array(reader.key), value: Array(reader.value))) }
      sections.append(section)
    }
  } catch {
    precondition(error.description.hasPrefix("line "), "the error names no line: \(error)")
    return .failure(error)
  }
  return .success(sections)
}

/// The model of an import. Nil if it must be rejected.
private func importing(_ sections: [DumpSection], into before: Contents) -> Contents? {
  let names = sections.compactMap(\.name)
  let hasUnnamed = names.count < sections.count
  guard !sections.isEmpty else { return nil }
  var contents = before
  // Only a new file keeps a database `default` apart from the unnamed one, and only if that comes first.
  let separatesDefault = hasUnnamed && names.contains(unnamed)
  if separatesDefault {
    guard before.isEmpty, sections.first(where: { $0.name ?? unnamed == unnamed })?.name == nil else { return nil }
    contents[Array(DumpFormat.separateDefaultMark.utf8)] = [:]
  }
  for section in sections {
    let isSeparate = separatesDefault && section.name == unnamed
    let name = isSeparate ? Array(DumpFormat.separateDefault.utf8) : section.name ?? unnamed
    let kind = section.kind
    let trees = DatabaseKind.allCases.map { name + Array($0.tree(for: "").utf8) }
    let tree = name + Array(kind.tree(for: "").utf8)
    guard trees.allSatisfy({ $0 == tree || contents[$0] == nil }), kind == .plain || name != unnamed else { return nil }
    contents[tree, default: [:]].merge(
      section.entries.map { kind.encode(($0.key, $0.value)) }.map { ($0.key, $0.value) }
    ) { $1 }
    guard hasValidIntegers(contents[tree, default: [:]].compactMap { kind.decode($0) }, kind) else { return nil }
  }
  guard hasUnnamed || before[unnamed] != nil else { return contents }
  for name in names where contents[unnamed]?[name]?.withUnsafeBytes(DumpFormat.isDatabaseRecord) == true {
    contents[unnamed]?[name] = nil
  }
  return contents
}

private func hasValidIntegers(_ entries: [DatabaseKind.Entry], _ kind: DatabaseKind) -> Bool {
  func areIntegers(_ items: [[UInt8]]) -> Bool { [4, 8].contains { size in items.allSatisfy { $0.count == size } } }
  guard !kind.hasIntegerKeys || areIntegers(entries.map { $0.key }) else { return false }
  let groups = Dictionary(grouping: entries) { $0.key }
  return !kind.hasIntegerValues || groups.values.allSatisfy { group in areIntegers(group.map { $0.value }) }
}

/// Returns the error for which the dump was rejected, and throws any other. Like a user, it repeats an import that has
/// failed because of a possible loss, with --allow-incomplete.
private func load(_ text: [UInt8], into database: Database, acceptsLoss: Bool = false) throws -> DumpError? {
  let before = try database.allContents()
  var job = DumpImport(RecordReader(read: source(text, .max))) { _ in }
  do { try job.run(into: database, acceptsLoss: acceptsLoss) } catch let error as DumpError {
    let after = try database.allContents()
    precondition(after == before, "a failed import has changed the contents")
    return acceptsLoss || job.losses.isEmpty ? error : try load(text, into: database, acceptsLoss: true)
  }
  precondition(acceptsLoss || job.losses.isEmpty, "a loss was accepted by default")
  return nil
}

private func checkRoundTrip(_ database: Database, _ contents: Contents, _ encoding: DumpEncoding) throws {
  // The export of a database without trees has an empty unnamed section, which becomes a tree.
  guard !contents.isEmpty else { return }
  var text: [UInt8] = []
  var reader = try database.reader()
  let snapshot = reader.begin()
  let job: DumpExport
  // LMDB cannot store every name and key.
  do { job = try DumpExport(snapshot, only: nil) { _ in } } catch is DumpError { return }
  var writer = DumpWriter(encoding: encoding, mapSize: job.mapSize) { text += $0 }
  try job.write(snapshot, to: &writer) { _ in }
  let copy = try emptyDatabase()
  defer { copy.close() }
  if let error = try load(text, into: copy) { throw error }
  let copied = try copy.allContents()
  var expected = contents
  for name in contents.keys.filter({ $0 != unnamed }).map({ Array($0.prefix { $0 != 0 }) })
  where contents[unnamed]?[name]?.withUnsafeBytes(DumpFormat.isDatabaseRecord) == true {
    expected[unnamed]?[name] = nil
  }
  precondition(copied == expected, "export and import have changed the contents")
}
