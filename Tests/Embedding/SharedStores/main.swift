// Reads through the Swift API write nothing that threads share, not even a reference count. The method is that of
// Tests/Embedding/C/memory/readers.c. A store crashes the program, and the backtrace shows it.

import Glibc
import NeedletailTables

func protectMainHeap(_ access: Int32) {
  let maps = fopen("/proc/self/maps", "r")
  defer { if let maps { fclose(maps) } }
  var line = [CChar](repeating: 0, count: 512)
  repeat { precondition(fgets(&line, 512, maps) != nil) } while strstr(line, "[heap]") == nil
  let start = strtol(line, nil, 16)
  precondition(mprotect(.init(bitPattern: start), Int(bitPattern: sbrk(0)) - start, access) == 0)
}

@inline(never) func read(_ database: Database, _ name: String, _ keys: borrowing KeyList, nested: Int) throws {
  try database.read { snapshot in
    let tree = try snapshot.tree(name)
    var cursor = tree.cursor()
    let isRight = try tree.contains("key") && tree.get("key") != nil && tree.rank(of: "z") == 1 && cursor.seek("a")
    precondition(isRight)
    try tree.get(keys) { _, value in precondition(value?.byteCount == 5) }
    if nested > 0 { try read(database, name, keys, nested: nested - 1) }
  }
}

/// The names are parameters, because taking one from an array would retain it.
@inline(never) func readTwice(_ database: Database, _ first: String, _ second: String, packed: String) throws {
  var keys = KeyList()
  keys.append("key")
  for access in [PROT_READ, PROT_READ | PROT_WRITE] {
    for _ in 0..<50 {
      try read(database, first, keys, nested: 3)
      try read(database, second, keys, nested: 3)
      try read(database, packed, keys, nested: 3)
    }
    protectMainHeap(access)
  }
}

/// This has a loop of its own, because a short name would replace the long one that a reader remembers.
@inline(never) func readTwice(_ database: Database, _ table: Table<String, [UInt8]>) throws {
  for access in [PROT_READ, PROT_READ | PROT_WRITE] {
    for _ in 0..<50 {
      let value = try database.read { try $0.get("key", in: table) }
      precondition(value?.count == 5)
    }
    protectMainHeap(access)
  }
}

let database = try Database.open("db")
let table = Table<String, [UInt8]>("typed", values: .bytes)
try database.update(.published) { try $0.put("key", Array("value".utf8), in: table) }
let names = [20, 21, 40].map { String(repeating: "n", count: $0) }
try database.update(.published) { update in for name in names { try update.put("key", "value", in: update.tree(name)) }
}

func readOnAnotherThread() {
  let body: @convention(c) (UnsafeMutableRawPointer?) -> UnsafeMutableRawPointer? = { _ in
    do {
      try readTwice(database, names[0], names[1], packed: names[2])
      try readTwice(database, table)
    } catch { fatalError("\(error)") }
    return nil
  }
  var thread = pthread_t()
  precondition(pthread_create(&thread, nil, body, nil) == 0 && pthread_join(thread, nil) == 0)
}

readOnAnotherThread()
print("Swift reads write no shared memory")
