// A corrupt -shm file of a shared database. The first process to open the database rebuilds the file, so everything
// must then work. If it is corrupted while in use, operations may fail with a typed error, and readers may get a wrong
// snapshot. The -shm file holds no data, so the database file must stay intact in both cases.

import Glibc

@testable import NeedletailBackend
@testable import NeedletailSubcommands

func fuzzSharedMemory(_ bytes: UnsafeRawBufferPointer) {
  var input = Input(bytes)
  let users = SharedUsers()
  // Without an earlier open there would be no valid -shm file to mutate.
  for index in input.pick([[0], [1], [0, 1], [1, 0]]) { users.open(index) }
  if input.byte() & 3 == 0 { users.closeAll() }
  users.corrupt(&input)
  for _ in 0..<24 where !input.isEmpty {
    let index = Int(input.byte()) % SharedUsers.count
    switch input.byte() % 12 {
    case 0, 1, 2: users.open(index)
    case 3: users.close(index)
    case 4, 5: users.read(index)
    case 6: users.togglePin(index)
    case 7, 8: users.write(&input)
    case 9: users.listReaders()
    default: users.corrupt(&input)
    }
  }
  users.listReaders()
  for index in 0..<SharedUsers.count {
    users.open(index)
    users.read(index)
  }
  users.closeAll()
  users.checkFile()
}

/// A writer, with index 0, and two readers. The locks belong to open files, so these behave like separate processes.
private final class SharedUsers {
  static let count = 3
  private static let path = Scratch.path("shared")
  private static let tree = Array("a".utf8)

  private var databases = [Database?](repeating: nil, count: count)
  private var pins = [ReaderHandle?](repeating: nil, count: count)
  private var committed: Contents = [:]
  /// The -shm file has not been corrupted since the first of the current users opened the database.
  private var isIntact = true

  init() {
    for path in [Self.path, Self.path + "-shm"] { unlink(path) }
    open(0)
    commit(Dictionary(uniqueKeysWithValues: (0..<40).map { (Moments.key($0), Self.value(UInt8($0))) }))
    close(0)
  }

  private static func options(readOnly: Bool) -> DatabaseOptions {
    var options = Moments.options
    (options.shared, options.readOnly) = (true, readOnly)
    (options.reservation, options.hugePages) = (64 << 20, false)
    return options
  }

  /// Some values need overflow pages.
  private static func value(_ seed: UInt8) -> [UInt8] { Array(repeating: seed, count: seed % 16 == 0 ? 700 : 20) }

  private func attempt(_ body: () throws -> Void) {
    do { try body() } catch {
      precondition(
        !isIntact && (error is DatabaseError || error is DatabaseCommand.Failure), "unexpected error: \(error)")
    }
  }

  func open(_ index: Int) {
    guard databases[index] == nil else { return }
    attempt { databases[index] = try Database.open(Self.path, Self.options(readOnly: index > 0)) }
  }

  func close(_ index: Int) {
    if pins[index] != nil { togglePin(index) }
    databases[index]?.close()
    databases[index] = nil
    if databases.allSatisfy({ $0 == nil }) { isIntact = true }
  }

  func closeAll() { for index in databases.indices { close(index) } }

  func read(_ index: Int) {
    guard let database = databases[index] else { return }
    _ = database.statistics
    attempt {
      let contents = try database.allContents()
      // The writer's own snapshots do not come from the -shm file.
      precondition(contents == committed || !isIntact && index > 0, "a read differs from the last commit")
    }
  }

  /// Begins or ends a long transaction, for which a writer must keep pages.
  func togglePin(_ index: Int) {
    if let handle = pins[index] {
      handle.unpin()
      handle.free()
      pins[index] = nil
    } else if let database = databases[index] {
      attempt { pins[index] = try database.makeReader() }
      _ = pins[index]?.pin()
    }
  }

  func write(_ input: inout Input) {
    guard input.byte() < 230 else { return attempt { _ = try databases[0]?.shrink() } }
    commit([Moments.key(Int(input.byte())): Self.value(input.byte())])
  }

  private func commit(_ entries: [[UInt8]: [UInt8]]) {
    guard let writer = databases[0] else { return }
    attempt {
      try writer.add([Self.tree: entries])
      committed[Self.tree, default: [:]].merge(entries) { $1 }
    }
  }

  /// `needletail db readers`.
  func listReaders() {
    attempt { try DatabaseCommand.readers.run(DatabaseCommand.Line([Self.path], .readers)) }
  }

  func corrupt(_ input: inout Input) {
    let isInUse = databases.contains { $0 != nil }
    if isInUse { isIntact = false }
    for _ in 0...input.byte() & 3 { SharedMemoryDamage.apply(to: Self.path + "-shm", isInUse: isInUse, &input) }
  }

  func checkFile() {
    var options = Self.options(readOnly: true)
    options.immutable = true
    attempt {
      let database = try Database.open(Self.path, options)
      defer { database.close() }
      let (report, contents) = (try database.check(), try database.allContents())
      precondition(report.isClean, "the database file is corrupt: \(report.problems)")
      precondition(contents == committed, "the database file differs from the last commit")
    }
  }
}
