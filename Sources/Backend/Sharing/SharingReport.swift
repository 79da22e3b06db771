// Lists the processes that use a shared database. It takes no lock and does not participate, so it cannot disturb them.

import Glibc

package struct SharingReport {
  package struct Process {
    package let pid: Int32
    /// False if `pid` belongs to another PID namespace than the caller's.
    package let isLocal: Bool
    package let command: String

    fileprivate init(_ record: ProcessRecord) { (pid, isLocal, command) = (record.pid, record.isLocal, record.command) }
  }

  package struct Reader {
    package let process: Process
    /// False for a dead reader whose pins the writer has not cleared yet.
    package let isAlive: Bool
    /// The transaction numbers that the reader has pinned.
    package var transactions: [UInt64] = []
    /// As `ReaderReport.heldBytes`, when the writer last updated the database.
    package var heldBytes: UInt64 = 0
  }

  package let writer: Process?
  /// The newest exported transaction.
  package let transaction: UInt64
  package private(set) var readers: [Reader] = []

  /// Nil if no process shares the file.
  package init?(path: String) throws(DatabaseError) {
    let database = try Self.open(path)
    defer { database.release() }
    guard database.hasParticipants else { return nil }
    let file = try Self.open(try SharedFile.path(forDatabase: path))
    defer { file.release() }
    let bytes = file.read(count: min(max(0, file.fileSize), SharedMemory.extendedByteCount))
    let memory = SharedMemory(address: .allocate(byteCount: max(bytes.count, 1), alignment: 64))
    defer { memory.address.deallocate() }
    memory.address.copyMemory(from: bytes, byteCount: bytes.count)
    guard bytes.count >= SharedMemory.byteCount, memory[.magic].relaxed == SharedMemory.magic else {
      throw .inUse(path: path)
    }
    try SharedMemory.check(layout: memory[.layout].relaxed, path: path)
    let nonceByte = 1 + memory[.nonce].relaxed % Participant.noncesEnd
    guard database.isLocked(nonceByte..<nonceByte + 1) else { throw .inUse(path: path) }
    writer = database.hasSharedWriter ? Process(memory.writerProcess) : nil
    transaction = memory[.current].relaxed >> 1
    let isExtended = bytes.count == SharedMemory.extendedByteCount
    readers = Self.readers(memory, file, blocks: isExtended ? SharedMemory.blocks : SharedMemory.baseBlocks)
  }

  /// The number of commits since transaction `older`. Nil if a writer has started meanwhile, which makes the numbers
  /// jump.
  package func commits(since older: UInt64) -> UInt64? {
    guard older / Database.transactionsPerOpen == transaction / Database.transactionsPerOpen else { return nil }
    return transaction - min(older, transaction)
  }

  private static func open(_ path: String) throws(DatabaseError) -> FileLock {
    do { return try FileLock.open(path, access: O_RDONLY) } catch { throw DatabaseError(error, path: path) }
  }

  private static func readers(_ memory: SharedMemory, _ file: FileLock, blocks: Int) -> [Reader] {
    var readers: [Reader] = []
    memory.forEachBlock(below: blocks) { block in
      let byte = 1 + UInt64(block)
      var reader = Reader(process: Process(memory.process(ofBlock: block)), isAlive: file.isLocked(byte..<byte + 1))
      var heldPages: [UInt64: UInt64] = [:]
      memory.forEachPin(inBlock: block) { slot, transaction in
        reader.transactions.append(transaction)
        let report = memory.report(ofSlot: slot)
        if report.relaxed == transaction { heldPages[transaction] = (report + 1).relaxed }
      }
      reader.heldBytes = heldPages.values.reduce(0, &+) &* memory[.pageSize].relaxed
      if reader.isAlive || !reader.transactions.isEmpty { readers.append(reader) }
    }
    return readers
  }
}
