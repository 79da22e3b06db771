// Uses views where Swift 6.3 has already destroyed the reader, scan or cursor that they came from: on paths that never
// return, and in a `do` block of top-level code that has `await`. Each scenario ends the program.
//
// usage: lifetimes [SCENARIO KEY_LENGTH]. Without arguments, it lists the scenarios.

import Glibc
import NeedletailTables

struct Scenarios {
  let database: Database
  let key: String
  let table = Table<String, String>("users", values: .utf8)

  init(keyLength: Int) throws {
    database = try Database.open("db")
    key = "user/" + String(repeating: "a", count: keyLength - 5)
    try put("first")
    // A longer key, so that a later scan outgrows a long key's buffer.
    try database.update(.published) { try $0.put("zone/" + key + key, "other", in: table) }
  }

  func put(_ value: String) throws { try database.update(.durable) { try $0.put(key, value, in: table) } }

  /// Reuses the pages of every snapshot that is not pinned, and whatever heap memory is free.
  func overwrite() throws { for round in 1...8 { try put("round \(round)") } }

  func check(_ view: RawSpan, is expected: String) {
    let text = view.withUnsafeBytes { String(decoding: $0, as: UTF8.self) }
    precondition(text == expected, "found \(text.prefix(40).debugDescription)")
  }

  func end(_ entry: TreeEntry) -> Never {
    try? overwrite()
    check(entry.key, is: key)
    check(entry.value, is: "first")
    exit(0)
  }

  func scanOtherKeys(_ tree: Tree, times: Int) throws {
    for _ in 0..<times {
      var entries = try tree.entries(withPrefix: "zone/")
      while let entry = try entries.next() { precondition(entry.value.byteCount == 5) }
    }
  }

  func entriesInRead() throws {
    try database.read { snapshot in
      var entries = try snapshot.tree("users").entries(withPrefix: "user/")
      while let entry = try entries.next() {
        guard entry.value.byteCount == 8 else { end(entry) }
      }
    }
  }

  func cursorInReadersRead() throws {
    var reader = try database.reader()
    try reader.read { snapshot in
      var cursor = try snapshot.tree("users").cursor()
      if try cursor.first(), let entry = try cursor.entry() { end(entry) }
    }
  }

  func cursorBeforeExit() throws {
    var reader = try database.reader()
    let snapshot = reader.begin()
    var cursor = try snapshot.tree("users").cursor()
    _ = try cursor.first()
    if let found = try cursor.key() {
      try overwrite()
      check(found, is: key)
    }
    exit(0)
  }

  func typedGetBeforeExit() throws {
    var reader = try database.reader()
    let snapshot = reader.begin()
    try overwrite()
    let (value, rows) = try (snapshot.get(key, in: table), snapshot.rows(in: table))
    precondition(value == "first" && rows.count == 2)
    exit(0)
  }

  func keyAfterOtherScans() throws {
    try database.read { snapshot in
      let tree = try snapshot.tree("users")
      try scanOtherKeys(tree, times: 20)
      var entries = try tree.entries(withPrefix: "user/")
      while let entry = try entries.next() {
        guard entry.value.byteCount == 8 else {
          try scanOtherKeys(tree, times: 40)
          for _ in 0..<20 { _ = try snapshot.rows(in: table) }
          end(entry)
        }
      }
    }
  }

  /// Fails if the scan is destroyed early. See `ViewCall`.
  func keyAfterManyScans() throws {
    var reader = try database.reader()
    let snapshot = reader.begin()
    let tree = try snapshot.tree("users")
    var entries = try tree.entries(withPrefix: "user/")
    if let entry = try entries.next() {
      // A path that throws would keep the variable alive, and so hide the fault.
      try? scanOtherKeys(tree, times: 100)
      check(entry.key, is: key)
      check(entry.value, is: "first")
    }
    exit(0)
  }

  /// More cursors end at once than a reader keeps buffers for.
  func manyCursors() throws {
    var reader = try database.reader()
    let snapshot = reader.begin()
    try nest(snapshot.tree("users"), depth: 40)
    exit(0)
  }

  private func nest(_ tree: Tree, depth: Int) throws {
    var entries = try tree.entries(withPrefix: "user/")
    while let entry = try entries.next() {
      if depth > 0 { try nest(tree, depth: depth - 1) }
      guard depth < 40 else { end(entry) }
    }
  }

  func updateCursorBeforeExit() throws {
    try database.update(.published) { update in
      var cursor = try update.cursor(in: update.tree("users"))
      _ = try cursor.first()
      if let found = try cursor.key() {
        try? update.put("later", "value", in: table)
        check(found, is: key)
      }
      _exit(0)
    }
  }

  /// The opposite order: a variable holds the cursor for longer than its snapshot and its reader exist.
  func cursorOutlivesReader() throws {
    do {
      var outer = try database.reader()
      let first = outer.begin()
      var cursor = try first.tree("users").cursor()
      do {
        var reader = try database.reader()
        let snapshot = reader.begin()
        cursor = try snapshot.tree("users").cursor()
        if try cursor.first(), let found = try cursor.key() { check(found, is: key) }
      }
    }
    exit(0)
  }
}

let functions: KeyValuePairs = [
  "entriesInRead": Scenarios.entriesInRead, "cursorInReadersRead": Scenarios.cursorInReadersRead,
  "cursorBeforeExit": Scenarios.cursorBeforeExit, "typedGetBeforeExit": Scenarios.typedGetBeforeExit,
  "keyAfterOtherScans": Scenarios.keyAfterOtherScans, "keyAfterManyScans": Scenarios.keyAfterManyScans,
  "manyCursors": Scenarios.manyCursors, "updateCursorBeforeExit": Scenarios.updateCursorBeforeExit,
  "cursorOutlivesReader": Scenarios.cursorOutlivesReader,
]
guard CommandLine.arguments.count == 3, let keyLength = Int(CommandLine.arguments[2]) else {
  print(functions.map(\.key).joined(separator: " "), "topLevel")
  exit(0)
}
let scenarios = try Scenarios(keyLength: keyLength)
if let function = functions.first(where: { $0.key == CommandLine.arguments[1] })?.value {
  try function(scenarios)()
  fatalError("the scenario has returned without using a view")
}

await Task.yield()
do {
  var reader = try scenarios.database.reader()
  let snapshot = reader.begin()
  try scenarios.overwrite()
  let tree = try snapshot.tree("users")
  var entries = try tree.entries()
  var cursor = tree.cursor()
  _ = try cursor.first()
  if let entry = try entries.next(), let key = try cursor.key() {
    try scenarios.overwrite()
    scenarios.check(entry.key, is: scenarios.key)
    scenarios.check(key, is: scenarios.key)
    scenarios.check(entry.value, is: "first")
  }
}
// The snapshot's end has freed its reader's slot.
precondition(scenarios.database.readersHoldingBack.isEmpty)
