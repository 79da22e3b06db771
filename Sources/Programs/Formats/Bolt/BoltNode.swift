// A leaf or branch that is being filled. BoltPage.swift has the layout.

struct BoltNode {
  private struct Element {
    /// The key's offset in `data`. The value follows the key.
    let offset: Int
    let keySize: Int
    let valueSize: Int
    /// In a branch, the child's page. In a leaf, the element's flags.
    let reference: UInt64
  }

  let isLeaf: Bool
  private var elements: [Element] = []
  private var data: [UInt8] = []

  init(isLeaf: Bool) { self.isLeaf = isLeaf }

  var count: Int { elements.count }
  var pages: Int { (size + BoltWriter.pageSize - 1) / BoltWriter.pageSize }
  var firstKey: [UInt8] { elements.first.map { Array(data[..<$0.keySize]) } ?? [] }
  private var size: Int { BoltPage.headSize + count * BoltPage.elementSize + data.count }

  /// Whether another element fits into the pages that the node already needs.
  func hasRoom(for bytes: Int) -> Bool { size + BoltPage.elementSize + bytes <= pages * BoltWriter.pageSize }

  mutating func append(_ key: [UInt8], _ value: [UInt8], isBucket: Bool) {
    elements.append(
      Element(offset: data.count, keySize: key.count, valueSize: value.count, reference: isBucket ? 1 : 0))
    data.append(contentsOf: key)
    data.append(contentsOf: value)
  }

  mutating func append(_ key: [UInt8], child: UInt64) {
    elements.append(Element(offset: data.count, keySize: key.count, valueSize: 0, reference: child))
    data.append(contentsOf: key)
  }

  /// Moves the last child of a branch to a new branch.
  mutating func splitOffLast() -> BoltNode {
    var next = BoltNode(isLeaf: false)
    guard let last = elements.popLast() else { return next }
    next.append(Array(data[last.offset...]), child: last.reference)
    data.removeLast(last.keySize)
    return next
  }

  mutating func removeAll() {
    elements.removeAll(keepingCapacity: true)
    data.removeAll(keepingCapacity: true)
  }

  /// Appends whole pages.
  func encode(page id: UInt64, to out: inout [UInt8]) {
    out.appendPageHeader(id, isLeaf ? .leaf : .branch, count: count, overflow: pages - 1)
    for (index, element) in elements.enumerated() {
      let position = UInt32((count - index) * BoltPage.elementSize + element.offset)
      if isLeaf { out.appendNumber(UInt32(element.reference)) }
      out.appendNumber(position)
      out.appendNumber(UInt32(element.keySize))
      if isLeaf { out.appendNumber(UInt32(element.valueSize)) } else { out.appendNumber(element.reference) }
    }
    out.append(contentsOf: data)
    out.padToPage()
  }
}

enum BoltPageKind: UInt16 {
  case branch = 1
  case leaf = 2
  case meta = 4
  case freeList = 16
}

extension [UInt8] {
  /// Little-endian.
  mutating func appendNumber(_ number: some FixedWidthInteger) {
    Swift.withUnsafeBytes(of: number.littleEndian) { append(contentsOf: $0) }
  }

  mutating func appendPageHeader(_ id: UInt64, _ kind: BoltPageKind, count: Int = 0, overflow: Int = 0) {
    appendNumber(id)
    appendNumber(kind.rawValue)
    appendNumber(UInt16(count))
    appendNumber(UInt32(overflow))
  }

  /// The array must begin at a page boundary.
  mutating func padToPage() {
    append(
      contentsOf: repeatElement(0, count: (BoltWriter.pageSize - count % BoltWriter.pageSize) % BoltWriter.pageSize))
  }
}
