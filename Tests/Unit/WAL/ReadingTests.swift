// Compares the entries read back from an open log with a plain list.
import NeedletailSimulator
import NeedletailWAL
import Testing

@Suite struct ReadingTests {
  @Test(arguments: seeds(3)) func walReadsReturnTheNewestEntryAtEachIndexAfterLaterTermsOverwriteTheLogsTail(
    seed: UInt64
  ) throws {
    var generator = SeededGenerator(seed)
    var options = smallOptions()
    options.segmentSize = 2 << 20
    options.background = false
    let disk = SimulatedLogDevice()
    let wal = try WAL.open(device: disk, options: options) { _ in }
    defer { wal.close() }
    var (list, term) = ([[UInt8]](), UInt64(1))
    for _ in 0..<1_500 {
      if Int.random(in: 0..<40, using: &generator) == 0 {
        list.removeLast(min(list.count, Int.random(in: 1...20, using: &generator)))
        term += 1
      }
      let (index, bytes) = (UInt64(list.count + 1), payload(term, Int.random(in: 1..<5_000, using: &generator)))
      list.append(bytes)
      _ = try bytes.withUnsafeBytes { try wal.append(index: index, term: term, payload: $0) }
      if Bool.random(using: &generator) { try wal.submit() }
    }
    try wal.submit()
    while wal.groupsInFlight > 0 { try wal.reap(wait: true) }
    try wal.recycle(through: UInt64(list.count / 2))
    let first = Int(wal.readableAfter)
    #expect(first > 0 && first <= list.count / 2)
    var read: [[UInt8]] = []
    while first + read.count < list.count, wal.readableAfter == UInt64(first) {
      wal.read(from: UInt64(first + read.count + 1)) { read.append(Array($1)) }
    }
    #expect(read == Array(list[first...]))

    for name in disk.fileNames where name.hasSuffix(".wal") { disk.overwrite(name, [UInt8](repeating: 1, count: 8192)) }
    wal.read(from: UInt64(first + 1)) { _, _ in Issue.record("an entry of a damaged segment") }
    #expect(wal.readableAfter == UInt64(list.count))
  }
}
