// Prints a page. It reports corruption and trusts no field, so it works on any bytes.
import NeedletailSystem

package struct PageDump {
  private let page: UnsafeRawPointer
  private let number: UInt64
  private let pageSize: Int
  private let showsAll: Bool
  private let isHex: Bool
  private var lines: [String] = []

  /// The bytes of a key or value that are shown without `showsAll`.
  private static let shownMax = 64

  /// `bytes` has a page's length. `isHex`: keys and values as hexadecimal digits. `showsAll`: whole values.
  package static func text(
    _ bytes: UnsafeRawBufferPointer, number: UInt64, isHex: Bool = false, showsAll: Bool = false
  ) -> String {
    guard let page = bytes.baseAddress, (try? PageGeometry(pageSize: bytes.count)) != nil else { return "no page\n" }
    var dump = PageDump(page: page, number: number, pageSize: bytes.count, showsAll: showsAll, isHex: isHex)
    dump.describe()
    return dump.lines.joined(separator: "\n") + "\n"
  }

  /// The page size in a file's first meta page, or nil if that page is invalid.
  package static func pageSize(start bytes: UnsafeRawBufferPointer) -> Int? {
    guard bytes.count >= metaSize, let page = bytes.baseAddress, let size = try? Meta.statedPageSize(page),
      (try? PageGeometry(pageSize: size)) != nil
    else { return nil }
    return size
  }

  /// The meta pages that overlap a page.
  package static func metas(inPage number: UInt64, pageSize: Int) -> [(name: String, offset: Int)] {
    let all: [(name: String, offset: Int)] =
      (0...1).map { ("meta page \($0)", FileLayout.metaOffset(slot: $0, pageSize: pageSize)) }
      + (0...1).map { ("unsynced meta page \($0)", FileLayout.unsyncedMetaOffset(slot: $0, pageSize: pageSize)) }
    return all.filter { UInt64($0.offset / pageSize)...UInt64(($0.offset + metaSize - 1) / pageSize) ~= number }
  }

  private mutating func line(_ text: String) { lines.append(text) }

  private mutating func describe() {
    let header = PageHeader(page)
    // A page of a large value has no header. Either field alone may be corrupt.
    let isPage = UInt64(header.id) == number || header.checksum(pageSize: pageSize) == header.crc
    switch isPage ? PageType(rawValue: header.type) : nil {
    case .leaf: describeLeaf()
    case .branch: describeBranch()
    case .bitmap: describeBitmap()
    case nil where UnsafeRawBufferPointer(start: page, count: pageSize).allSatisfy { $0 == 0 }:
      line("page \(number): all zeros: never written, or part of a large value")
    case nil:
      line("page \(number): no valid header: part of a large value, or corrupt")
      dumpStart()
    }
  }

  private mutating func describeHeader(_ kind: String) {
    let header = PageHeader(page)
    let checksum = header.checksum(pageSize: pageSize)
    line("page \(number): \(kind)")
    let verdict = checksum == header.crc ? "right" : "WRONG, the contents give \(hex(checksum))"
    line("  checksum     \(hex(header.crc)), \(verdict)")
    if UInt64(header.id) != number { line("  number       \(header.id): WRONG, this is page \(number)") }
    line("  transaction  \(header.transaction)")
  }

  private func hex(_ value: UInt32) -> String { Self.hex(value) }

  fileprivate static func hex(_ value: UInt32) -> String { zeroPadded(value, to: 8, radix: 16) }

  // MARK: Leaves

  private mutating func describeLeaf() {
    let header = PageHeader(page)
    let leaf = LeafPage(page)
    describeHeader(
      "leaf of tree \(header.tree)\(header.level == 0 ? "" : ", level \(header.level): WRONG, leaves have 0")")
    guard leaf.isWellFormed(pageSize: pageSize) else { return outside("\(leaf.count) entries") }
    describeSpace(lower: leaf.lower)
    line("  prefix       \(show(leaf.prefix, leaf.prefixLength))")
    line("  entries      \(leaf.count)")
    let buffer = UnsafeMutableRawPointer.allocate(byteCount: 2 * pageSize + 16, alignment: 8)
    defer { buffer.deallocate() }
    for i in 0..<leaf.count {
      let record = leaf.recordOffset(i, count: leaf.count)
      guard leaf.isRecordInside(record, pageSize: pageSize) else {
        line("    \(i)  at \(record): DAMAGED, the record lies outside the page")
        continue
      }
      let length = leaf.copyKey(i, to: buffer)
      line("    \(i)  at \(record)  \(show(UnsafeRawPointer(buffer), length)) = \(value(leaf, record))")
    }
  }

  private func value(_ leaf: LeafPage, _ record: Int) -> String {
    let start = page + leaf.valueOffset(record)
    guard leaf.isOverflow(record) else { return show(start, leaf.storedValueLength(record)) }
    let run = OverflowReference(start)
    let pages = run.pages(shift: UInt64(pageSize.trailingZeroBitCount))
    return "\(run.length) bytes in \(pages) pages from page \(run.first), checksum \(hex(run.checksum)), "
      + "transaction \(run.born)"
  }

  private mutating func describeSpace(lower: Int) {
    let header = PageHeader(page)
    guard header.upper >= lower, header.upper <= pageSize, header.garbage <= pageSize - header.upper else {
      line("  upper        \(header.upper), garbage \(header.garbage): WRONG, the arrays end at \(lower)")
      return
    }
    let free = header.upper - lower + header.garbage
    line(
      "  room         arrays to \(lower), records from \(header.upper), \(header.garbage) garbage; "
        + "\((pageSize - free) * 100 / pageSize) % full")
  }

  private mutating func outside(_ what: String) {
    line("  DAMAGED: there is no room for \(what) in a page of \(pageSize) bytes")
    dumpStart()
  }

  // MARK: Branches

  private mutating func describeBranch() {
    let header = PageHeader(page)
    let branch = BranchPage(page)
    describeHeader(
      "branch of tree \(header.tree), level \(header.level)")
    guard header.level > 0, branch.isWellFormed(pageSize: pageSize) else {
      return outside("\(branch.count) separators at level \(header.level)")
    }
    describeSpace(lower: branch.lower)
    line("  prefix       \(show(branch.prefix, branch.prefixLength))")
    line("  children     \(branch.count + 1)")
    let isIntact = branch.tailsAreInside(pageSize: pageSize)
    if !isIntact { line("  DAMAGED: separators lie outside the page; only children are shown") }
    let buffer = UnsafeMutableRawPointer.allocate(byteCount: 2 * pageSize + 16, alignment: 8)
    defer { buffer.deallocate() }
    for i in 0...branch.count {
      var from = ""
      if i > 0, isIntact {
        let length = branch.copySeparator(i - 1, to: buffer)
        from = "  from \(show(UnsafeRawPointer(buffer), length))"
      }
      line(
        "    \(i)  page \(branch.child(i)), checksum \(hex(branch.checksum(i))), \(branch.liveCount(i)) entries\(from)")
    }
  }

  // MARK: Others

  private mutating func describeBitmap() {
    let header = PageHeader(page)
    describeHeader("bitmap of a group of pages")
    let bits = FileLayout.groupPages(pageSize: pageSize)
    // The bitmap pages of wide groups record their group number.
    let group = header.wideGroup != 0 ? header.wideGroup : Int(number) / bits
    let first = group * bits
    func isUsed(_ i: Int) -> Bool { page.byte(headerSize + i / 8) >> UInt8(i % 8) & 1 == 1 }
    line("  group        \(group), pages \(first) to \(first + bits - 1)")
    line("  used         \((0..<bits).reduce(0) { $0 + (isUsed($1) ? 1 : 0) })")
    var i = 0
    while i < bits {
      guard isUsed(i) else {
        i += 1
        continue
      }
      let start = i
      while i < bits, isUsed(i) { i += 1 }
      line(i - start == 1 ? "    \(first + start)" : "    \(first + start) to \(first + i - 1)")
    }
  }

  private mutating func dumpStart() {
    for row in stride(from: 0, to: showsAll ? pageSize : 256, by: 16) {
      let digits = (row..<row + 16).map { zeroPadded(page.byte($0), to: 2, radix: 16) }
      line("  \(hex(UInt32(row)).suffix(4))  \(digits.joined(separator: " "))")
    }
    if !showsAll { line("  … (\(pageSize) bytes)") }
  }

  /// Formats bytes as text or hexadecimal digits. Appends their count if they are truncated.
  private func show(_ start: UnsafeRawPointer, _ count: Int) -> String {
    let shown = showsAll ? count : min(count, Self.shownMax)
    let bytes = UnsafeRawBufferPointer(start: start, count: shown)
    let text = isHex ? Escapes.hex.text(of: bytes) : Self.quoted(bytes)
    return shown < count ? "\(text)… (\(count) bytes)" : text
  }

  private static let escapes = Escapes { byte in
    Escapes.printable(byte).map { #""\"#.contains($0) ? "\\\($0)" : "\($0)" } ?? #"\x"# + Escapes.digits(byte)
  }

  fileprivate static func quoted(_ bytes: some Sequence<UInt8>) -> String { "\"\(escapes.text(of: bytes))\"" }
}

/// A meta page as text.
package enum MetaDump {
  package static func text(_ bytes: UnsafeRawBufferPointer, name: String, fileBytes: UInt64) -> String {
    guard bytes.count >= metaSize, let page = bytes.baseAddress else { return "\(name): cut short\n" }
    let meta: Meta
    do { meta = try Meta(decoding: page, fileSize: fileBytes) } catch {
      switch error {
      case .noMagic where bytes.allSatisfy { $0 == 0 }: return "\(name): all zeros\n"
      case .noMagic: return "\(name): DAMAGED: it does not begin with NEEDLETL\n"
      case .version(let version): return "\(name): of format version \(version)\n"
      case .damaged(let what): return "\(name): DAMAGED: \(what)\n"
      }
    }
    var text = "\(name)\n  checkpoint   \(meta.checkpoint)\n  transaction  \(meta.transaction)\n"
    text += "  pages        \(meta.pages)\n  store id     \(String(meta.storeID, radix: 16))\n"
    text += "  user words   \(meta.wordList.map { "\($0)" }.joined(separator: " "))\n"
    for (i, tree) in meta.trees.enumerated() {
      let quoted = PageDump.quoted(tree.name.utf8)
      text += "  tree \(i)       \(quoted): "
      text +=
        tree.root.page == 0
        ? "empty\n"
        : "\(tree.root.live) entries, root page \(tree.root.page) at level \(tree.root.level), "
          + "checksum \(PageDump.hex(tree.root.checksum))\n"
    }
    return text
  }
}
