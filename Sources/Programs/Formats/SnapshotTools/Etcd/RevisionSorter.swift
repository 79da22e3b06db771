// Sorts rows by revision in bounded memory. Sorted runs go to a temporary file, and are merged in one pass.
//
// A row in a run is a `Header` followed by the row's value.
import NeedletailMVCC
import NeedletailSnapshot

/// Used by one thread, once.
final class RevisionSorter {
  struct Header: BitwiseCopyable {
    let main: UInt64
    let size: UInt64
    let sub: UInt32
    let isDeletion: Bool

    var revision: Revision { Revision(main: main, sub: sub) }
  }

  private static let headerSize = MemoryLayout<Header>.size
  private static let writeSize = 1 << 20
  /// The memory limit for unsorted rows, and later for all read buffers together.
  private static let memory = 32 << 20

  private let file: ExportFile
  private var values: [UInt8] = []
  private var rows: [(header: Header, offset: Int)] = []
  private var runs: [Range<Int>] = []
  private(set) var count: UInt64 = 0

  init(_ file: ExportFile) {
    self.file = file
    values.reserveCapacity(Self.memory)
  }

  /// The row's value is `prefix` followed by `rest`.
  func add(_ revision: Revision, isDeletion: Bool, _ prefix: [UInt8], _ rest: UnsafeRawBufferPointer)
    throws(SnapshotError)
  {
    let size = prefix.count + rest.count
    if values.count + size + rows.count * MemoryLayout<(Header, Int)>.stride > Self.memory { try writeRun() }
    rows.append(
      (Header(main: revision.main, size: UInt64(size), sub: revision.sub, isDeletion: isDeletion), values.count))
    values.append(contentsOf: prefix)
    values.append(contentsOf: rest)
    count += 1
  }

  /// Calls `body` with every row and its value, in revision order.
  func merge(_ body: (Header, [UInt8]) throws -> Void) throws {
    try writeRun()
    (values, rows) = ([], [])
    let bufferSize = min(max(Self.memory / max(1, runs.count), 4096), 1 << 20)
    // A binary heap. It holds only headers, so that large values are in memory one at a time.
    var heap: [(header: Header, run: RunReader)] = []
    for range in runs {
      let run = RunReader(file, range, bufferSize: bufferSize)
      if let header = try nextHeader(run) { heap.append((header, run)) }
    }
    heap.sort { $0.header.revision < $1.header.revision }
    while let (header, run) = heap.first {
      try run.read(Int(header.size), into: &values)
      try body(header, values)
      if let next = try nextHeader(run) {
        heap[0].header = next
      } else {
        heap.swapAt(0, heap.count - 1)
        heap.removeLast()
      }
      RevisionSorter.siftDown(&heap)
    }
  }

  private static func siftDown(_ heap: inout [(header: Header, run: RunReader)]) {
    var parent = 0
    while 2 * parent + 1 < heap.count {
      var child = 2 * parent + 1
      if child + 1 < heap.count, heap[child + 1].header.revision < heap[child].header.revision { child += 1 }
      guard heap[child].header.revision < heap[parent].header.revision else { return }
      heap.swapAt(parent, child)
      parent = child
    }
  }

  private func nextHeader(_ run: RunReader) throws(SnapshotError) -> Header? {
    guard !run.isAtEnd else { return nil }
    try run.read(RevisionSorter.headerSize, into: &values)
    return values.withUnsafeBytes { $0.loadUnaligned(as: Header.self) }
  }

  private func writeRun() throws(SnapshotError) {
    guard !rows.isEmpty else { return }
    rows.sort { $0.header.revision < $1.header.revision }
    let start = runs.last?.upperBound ?? 0
    var end = start
    var out: [UInt8] = []
    for (index, (header, offset)) in rows.enumerated() {
      withUnsafeBytes(of: header) { out.append(contentsOf: $0) }
      out.append(contentsOf: values[offset..<(offset + Int(header.size))])
      guard out.count >= RevisionSorter.writeSize || index == rows.count - 1 else { continue }
      try file.write(out, at: end)
      end += out.count
      out.removeAll(keepingCapacity: true)
    }
    runs.append(start..<end)
    rows.removeAll(keepingCapacity: true)
    values.removeAll(keepingCapacity: true)
  }
}

/// Reads one run sequentially.
private final class RunReader {
  private let file: ExportFile
  /// The part of the run that is not buffered yet.
  private var unread: Range<Int>
  private var buffer: [UInt8]
  private var position: Int

  init(_ file: ExportFile, _ range: Range<Int>, bufferSize: Int) {
    self.file = file
    unread = range
    buffer = [UInt8](repeating: 0, count: bufferSize)
    position = bufferSize
  }

  var isAtEnd: Bool { unread.isEmpty && position == buffer.count }

  /// Replaces the content of `bytes` with the next `count` bytes.
  func read(_ count: Int, into bytes: inout [UInt8]) throws(SnapshotError) {
    bytes.removeAll(keepingCapacity: true)
    while bytes.count < count {
      if position == buffer.count { try fill() }
      let end = min(buffer.count, position + count - bytes.count)
      bytes.append(contentsOf: buffer[position..<end])
      position = end
    }
  }

  private func fill() throws(SnapshotError) {
    guard !unread.isEmpty else { throw .library("a temporary file of the export is corrupt") }
    buffer.removeLast(max(0, buffer.count - unread.count))
    try file.read(into: &buffer, at: unread.lowerBound)
    unread = (unread.lowerBound + buffer.count)..<unread.upperBound
    position = 0
  }
}
