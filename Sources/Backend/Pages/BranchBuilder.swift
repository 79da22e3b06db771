// Writes a whole branch, from other branches or from a list of separators.

import Glibc

struct BranchChild {
  var id: PageID
  var live: UInt64
  /// These two are for a page in the file. A scratch page gets them with its number: see `BranchEditor.adopt`.
  var checksum: UInt32 = 0
  var summary: LeafSummary?
}

/// Fills a formatted branch from left to right. The number of separators must be known in advance, because it
/// determines where the arrays begin. The caller has checked that they fit.
struct BranchBuilder {
  private let editor: BranchEditor
  private var written = 0

  init(_ page: UnsafeMutableRawPointer, pageSize: Int, count: Int, prefix: UnsafeRawBufferPointer) {
    editor = BranchEditor(page, pageSize: pageSize)
    let header = MutablePageHeader(page)
    header.setCount(count)
    header.setPrefixLength(prefix.count)
    header.setGarbage(0)
    header.setUpper(pageSize)
    // The padding between samples and heads is zeroed, so that equal contents give equal pages.
    memset(page + headerSize, 0, BranchPage.headsOffset(count) - headerSize)
    guard let source = prefix.baseAddress else { return }
    memcpy(page + BranchPage.prefixOffset(count, level: editor.view.level), source, prefix.count)
  }

  /// Sets the child after the last separator.
  func append(_ child: BranchChild) { editor.set(written, child) }

  mutating func append(separator: UnsafeRawBufferPointer) {
    editor.writeSeparator(written, separator)
    written += 1
  }

  /// Adds all children of another branch and the separators between them. `buffer` must hold any key plus 8 bytes.
  mutating func append(_ source: BranchPage, buffer: UnsafeMutableRawPointer) {
    for i in 0...source.count {
      if i > 0 { append(separator: .init(start: buffer, count: source.copySeparator(i - 1, to: buffer))) }
      append(source.reference(i))
    }
  }
}

extension BranchPage {
  /// The bytes of the tail of a separator that has `rest` bytes after the prefix.
  static func tailSize(rest: Int) -> Int { rest > 8 ? 2 + rest - 8 : 0 }

  /// The bytes of a branch, including its header.
  static func size(separators: Int, tails: Int, prefixLength: Int, level: Int) -> Int {
    prefixOffset(separators, level: level) + prefixLength + tails
  }

  /// The bytes that the tails of these separators need in a page with that prefix.
  func tailsSize(_ separators: Range<Int>, prefixLength newPrefix: Int) -> Int {
    let (slots, shift) = (Self.slotsOffset(count, level: level), prefixLength - newPrefix)
    return separators.reduce(0) { total, i in
      let slot = page.u16(slots + 2 * i)
      return total + Self.tailSize(rest: (slot < headerSize ? slot : page.u16(slot)) + shift)
    }
  }
}

/// A decoded branch, for splits.
struct BranchContents {
  /// Whole separators, prefix included.
  var separators: [[UInt8]] = []
  var children: [BranchChild] = []

  init() {}

  init(_ branch: BranchPage, keyBuffer: UnsafeMutableRawPointer) {
    let n = branch.count
    separators.reserveCapacity(n + 2)
    children.reserveCapacity(n + 3)
    for i in 0..<n {
      let length = branch.copySeparator(i, to: keyBuffer)
      separators.append([UInt8](UnsafeRawBufferPointer(start: keyBuffer, count: length)))
    }
    for i in 0...n { children.append(branch.reference(i)) }
  }

  /// Separators [from, to) and the children around them.
  func slice(from: Int, to: Int) -> BranchContents {
    var part = BranchContents()
    part.separators = Array(separators[from..<to])
    part.children = Array(children[from...to])
    return part
  }

  var live: UInt64 { children.reduce(0) { $0 + $1.live } }

  /// Writes the contents into a formatted page. The caller has checked that they fit.
  func encode(into page: UnsafeMutableRawPointer, pageSize: Int, prefix: UnsafeRawBufferPointer) {
    assert(children.count == separators.count + 1)
    var builder = BranchBuilder(page, pageSize: pageSize, count: separators.count, prefix: prefix)
    for (i, child) in children.enumerated() {
      if i > 0 { separators[i - 1].withUnsafeBytes { builder.append(separator: $0) } }
      builder.append(child)
    }
  }
}
