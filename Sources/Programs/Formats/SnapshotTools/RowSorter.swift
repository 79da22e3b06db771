// Sorts rows by key in bounded memory. Sorted runs go to a temporary file, and are merged in one pass.
import Glibc
import NeedletailSnapshot

/// Used by one thread, once. Rows with equal keys keep their order.
package final class RowSorter {
  /// The place of a row in `bytes`.
  private struct Row {
    let start: Int
    let valueStart: Int
    let end: Int
  }

  /// The memory limit for unsorted rows, and later for all read buffers together.
  fileprivate static let memory = 32 << 20

  private let file: RowFile
  private var bytes: [UInt8] = []
  private var rows: [Row] = []
  private var runs: [RowRun] = []
  package private(set) var count: UInt64 = 0

  package init(_ file: RowFile) {
    self.file = file
    bytes.reserveCapacity(RowSorter.memory)
  }

  /// The row's value is `prefix` followed by `value`.
  package func add(
    key: some Collection<UInt8>, prefix: [UInt8] = [], value: UnsafeRawBufferPointer
  ) throws(SnapshotError) {
    let size = key.count + prefix.count + value.count
    if bytes.count + size + rows.count * MemoryLayout<Row>.stride > RowSorter.memory { try writeRun() }
    rows.append(Row(start: bytes.count, valueStart: bytes.count + key.count, end: bytes.count + size))
    bytes.append(contentsOf: key)
    bytes.append(contentsOf: prefix)
    bytes.append(contentsOf: value)
    count += 1
  }

  package func sorted() throws(SnapshotError) -> SortedRows {
    try writeRun()
    (bytes, rows) = ([], [])
    return try SortedRows(exchange(&runs, with: []))
  }

  private func writeRun() throws(SnapshotError) {
    guard !rows.isEmpty else { return }
    bytes.withUnsafeBytes { bytes in
      func key(_ row: Row) -> UnsafeRawBufferPointer { .init(rebasing: bytes[row.start..<row.valueStart]) }
      rows.sort { order(key($0), key($1)) < 0 }
    }
    for row in rows {
      try file.append(key: bytes[row.start..<row.valueStart], value: bytes[row.valueStart..<row.end])
    }
    runs.append(try file.endRun())
    rows.removeAll(keepingCapacity: true)
    bytes.removeAll(keepingCapacity: true)
  }
}

/// The merged runs of a `RowSorter`.
package final class SortedRows {
  private struct Head {
    var key: [UInt8]
    let run: Int

    func precedes(_ other: Head) -> Bool {
      let sign = key.withUnsafeBytes { key in other.key.withUnsafeBytes { order(key, $0) } }
      return sign == 0 ? run < other.run : sign < 0
    }
  }

  private let runs: [RowRun]
  /// A binary heap. It holds only keys, so that large values are in memory one at a time.
  private var heap: [Head] = []

  fileprivate init(_ runs: [RowRun]) throws(SnapshotError) {
    self.runs = runs
    for (index, run) in runs.enumerated() {
      run.bufferSize = min(max(RowSorter.memory / runs.count, 4096), run.bufferSize)
      if let key = try run.nextKey() { heap.append(Head(key: key, run: index)) }
    }
    heap.sort { $0.precedes($1) }
  }

  /// The key of the row that `next()` returns.
  package var nextKey: [UInt8]? { heap.first?.key }

  /// Nil after the last row.
  package func next() throws(SnapshotError) -> (key: [UInt8], value: [UInt8])? {
    guard let head = heap.first else { return nil }
    let value = try runs[head.run].value()
    if let key = try runs[head.run].nextKey() {
      heap[0].key = key
    } else {
      heap.swapAt(0, heap.count - 1)
      heap.removeLast()
    }
    siftDown()
    return (head.key, value)
  }

  private func siftDown() {
    var parent = 0
    while 2 * parent + 1 < heap.count {
      var child = 2 * parent + 1
      if child + 1 < heap.count, heap[child + 1].precedes(heap[child]) { child += 1 }
      guard heap[child].precedes(heap[parent]) else { return }
      heap.swapAt(parent, child)
      parent = child
    }
  }
}

/// Negative if `left` sorts first, and zero if the keys are equal.
private func order(_ left: UnsafeRawBufferPointer, _ right: UnsafeRawBufferPointer) -> Int {
  guard let one = left.baseAddress, let other = right.baseAddress else { return left.count - right.count }
  let sign = memcmp(one, other, min(left.count, right.count))
  return sign == 0 ? left.count - right.count : Int(sign)
}
