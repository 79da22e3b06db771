// check, stats, dump-page: inspect a database file.

import Glibc
import NeedletailBackend
import NeedletailSystem
import NeedletailDumps
import NeedletailMember
import NeedletailSnapshot

extension DatabaseCommand {
  static let check = DatabaseCommand(
    name: "check", usage: "PATH", summary: "Checks every page: checksums, order, counts, free space",
    details: """
      Verifies that every page is either free or reachable exactly once, that keys are ordered and within their fence
      keys, and that counts and checksums are correct, including those of overflow pages. For a server's database, it
      also validates revisions, leases and key versions. It decodes every value of a compressed tree. Up to 100 problems
      are listed by page. Inspect a page with needletail db dump-page.
      """
  ) { line throws(Failure) in
    try line.expect(1)
    let file = try file(in: line.arguments[0])
    let source = try entries(of: file, immutable: true)
    defer { source.close() }
    let report: CheckReport
    do { report = try source.check() } catch { throw .failed("\(error)") }
    show(report, pageSize: source.header.pageSize)
    guard report.isClean else {
      let more = report.problems.count == CheckReport.problemsMax ? "at least " : ""
      throw .failed("\(file): \(more)\(report.problems.count) problems")
    }
    if let problem = StoreValidator.problem(of: source) {
      throw .failed(
        "\(file): the pages are intact, but their contents are invalid: \(problem). Restore a snapshot: "
          + "needletailctl snapshot restore FILE --data-dir DIR")
    }
    do { try (source as? PinnedEntries)?.checkValues() } catch { throw .failed("\(file): \(error)") }
    try requireData(in: source)
    print("\(file): clean")
  }

  private static func show(_ report: CheckReport, pageSize: Int) {
    for tree in report.trees {
      let pages = tree.leafPages + tree.branchPages
      print(
        "tree \(title(ofStored: tree.name)): \(tree.entries) entries, \(tree.levels) levels, \(tree.leafPages) leaf, "
          + "\(tree.branchPages) branch and \(tree.overflowPages) overflow pages, "
          + "\(percent(tree.usedBytes, of: pages * UInt64(pageSize))) % full")
    }
    print("\(report.pages) pages of \(pageSize) bytes, \(report.freePages) free")
    for problem in report.problems {
      let detail = problem.detail.isEmpty ? "" : ": " + problem.detail.escapingControls
      print("page \(problem.page): \(problem.reason.rawValue)\(detail)")
    }
  }

  /// For the commands that show trees as the file has them.
  static func title(ofStored tree: String) -> String {
    guard let name = CompressedName.name(ofStored: tree) else { return DatabaseKind.title(of: tree) }
    return name.isEmpty ? "(dictionaries)" : DatabaseKind.title(of: name) + " (compressed)"
  }

  private static func percent(_ part: UInt64, of whole: UInt64) -> UInt64 { whole == 0 ? 0 : part * 100 / whole }

  static let stats = DatabaseCommand(
    name: "stats", usage: "PATH", summary: "Prints statistics of the file and of each tree",
    details: """
      For each tree, prints the number of entries, the depth, the bytes of keys and values, and the number and fill
      factor of leaf, branch and overflow pages. For a compressed tree, also prints the compression ratio, which counts
      its dictionaries. For the file, prints used and free bytes and the last transaction.
      A running server reports its oldest reader at /metrics, as needletail_oldest_reader_*.
      """
  ) { line throws(Failure) in
    try line.expect(1)
    var options = reading()
    // The statistics of a temporary copy would mislead.
    options.converts = false
    let database = try open(file: file(in: line.arguments[0]), options)
    defer { database.close() }
    let trees: [TreeStatistics]
    do { trees = try database.treeStatistics() } catch { throw .failed("\(error)") }
    let pageSize = UInt64(database.pageSize)
    for tree in trees { show(tree, pageSize: pageSize) }
    let figures = database.statistics
    print("file")
    print("  bytes        \(figures.fileBytes), \(figures.fileBytes / pageSize) pages of \(pageSize)")
    print("  in use       \(figures.liveBytes), \(percent(figures.liveBytes, of: figures.fileBytes)) %")
    print("  free         \(figures.reusableBytes)")
    print("  transaction  \(figures.transaction)")
    print("  user words   \(database.durableWords.map { "\($0)" }.joined(separator: " "))")
  }

  private static func show(_ tree: TreeStatistics, pageSize: UInt64) {
    print("tree \(DatabaseKind.title(of: tree.name))")
    print("  entries      \(tree.entries), \(tree.keyBytes) bytes of keys, \(tree.uncompressedValueBytes) of values")
    if tree.isCompressed {
      let stored = tree.valueBytes + tree.dictionaryBytes
      let ratio = stored == 0 ? 100 : percent(tree.uncompressedValueBytes, of: stored)
      print(
        "  compressed   \(tree.valueBytes) bytes of values, \(tree.dictionaryBytes) of dictionaries, "
          + "ratio \(ratio / 100).\(ratio / 10 % 10)\(ratio % 10)")
    }
    print("  levels       \(tree.levels)")
    let leafFill = percent(tree.leafBytes, of: tree.leafPages * pageSize)
    print("  leaves       \(tree.leafPages) pages, \(leafFill) % full")
    let branchFill = percent(tree.branchBytes, of: tree.branchPages * pageSize)
    print("  branches     \(tree.branchPages) pages, \(branchFill) % full")
    print("  overflow     \(tree.overflowPages) pages for \(tree.overflowValues) values")
    print("  bytes        \(tree.pages * pageSize)")
  }

  static let dumpPage = DatabaseCommand(
    name: "dump-page", usage: "PATH NUMBER [NUMBER…] [flags]", summary: "Prints pages as text, even corrupt ones",
    details: """
      Prints the page type, whether the checksum matches, and the contents: the records of a leaf, the children of a
      branch, the used pages of a bitmap, or the fields of a meta page. Corruption is marked. The command also works on
      a file that cannot be opened as a database, and on a file in use, whose pages may change while they are read.
      """,
    flags: [.hex, .all, .rawPageSize]
  ) { line throws(Failure) in
    guard line.arguments.count >= 2 else { throw .usage("arguments are missing") }
    let path = try file(in: line.arguments[0])
    if let version = OldDatabase.version(ofFileAt: path) {
      throw .failed(
        "\(DatabaseError.oldFormat(path: path, version: version)). If it is corrupt, use this command of the older release"
      )
    }
    let file = try RawDatabaseFile(path, pageSize: try line.pageSize(.rawPageSize))
    if FileLock.hasWriter(path) {
      printError("note: a running process has this file open; pages may change while they are read")
    }
    var isMissing = false
    for text in line.arguments.dropFirst() {
      guard let number = UInt64(text) else { throw .usage("'\(text)' is not a page number") }
      if let text = try file.text(ofPage: number, isHex: line.isOn(.hex), showsAll: line.isOn(.all)) {
        print(text, terminator: "")
      } else {
        printError("page \(number): the file has only \(file.bytes / UInt64(file.pageSize)) pages")
        isMissing = true
      }
    }
    if isMissing { throw .failed("not every page exists") }
  }
}

/// A database file read page by page, without opening it as a database.
private struct RawDatabaseFile: ~Copyable {
  let bytes: UInt64
  let pageSize: Int
  private let file: File<DatabaseCommand.Failure>

  init(_ path: String, pageSize: Int?) throws(DatabaseCommand.Failure) {
    let file = try File<DatabaseCommand.Failure>(path)
    let start = try file.read(4096, at: 0)
    guard let size = pageSize ?? (start.count == 4096 ? start.withBytes(PageDump.pageSize) : nil) else {
      throw .failed("\(path): the first meta page is corrupt, or this is not a database; set --page-size to read it")
    }
    (bytes, self.pageSize) = (UInt64(file.size ?? 0), size)
    self.file = file
  }

  /// Nil beyond the end of the file.
  func text(ofPage number: UInt64, isHex: Bool, showsAll: Bool) throws(DatabaseCommand.Failure) -> String? {
    guard number < bytes / UInt64(pageSize) else { return nil }
    let metas = try PageDump.metas(inPage: number, pageSize: pageSize).map { (meta) throws(DatabaseCommand.Failure) in
      try read(4096, at: Int(meta.offset)).withBytes { MetaDump.text($0, name: meta.name, fileBytes: bytes) }
    }
    guard metas.isEmpty else { return metas.joined() }
    let page = try read(pageSize, at: Int(number) * pageSize)
    return page.withUnsafeBytes { PageDump.text($0, number: number, isHex: isHex, showsAll: showsAll) }
  }

  private func read(_ count: Int, at offset: Int) throws(DatabaseCommand.Failure) -> [UInt8] {
    let bytes = try file.read(count, at: offset)
    guard bytes.count == count else { throw .failed("\(file.path) ends within a page") }
    return bytes
  }
}

extension Flag {
  fileprivate static let hex = Flag("hex", isSwitch: true, "print keys and values in hexadecimal")
  fileprivate static let all = Flag("all", isSwitch: true, "print whole keys and values instead of the first 64 bytes")
  fileprivate static let rawPageSize = Flag("page-size", "page size in bytes; needed if the first meta page is corrupt")
}
