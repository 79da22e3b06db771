// Scan and delete in one update: the cursor skips nothing, whichever way it goes, and nobody sees a part of it.

import NeedletailBackend

func scanningInAnUpdate(_ folder: String, _ checks: Checks) throws {
  let database = try Database.open(folder + "/db")
  defer { database.close() }
  try database.update(.published) { update in
    let tree = try update.tree("t")
    for i in 1000..<3000 { try update.put(bytes("\(i)").span.bytes, bytes("\(i % 3)").span.bytes, in: tree) }
  }
  var reader = try database.reader()
  for (forward, remainder, left) in [(true, "0", 1334), (false, "1", 667)] as [(Bool, String, UInt64)] {
    let before = try reader.count()
    try database.update(.published) { update in
      let tree = try update.tree("t")
      var cursor = try update.cursor(in: tree)
      var met: UInt64 = 0
      var more = try forward ? cursor.first() : cursor.last()
      while more {
        met += 1
        if let value = try cursor.value(), text(value) == remainder { try cursor.delete() }
        more = try forward ? cursor.next() : cursor.previous()
      }
      checks.equal(met, before, "entries met, forward \(forward)")
      checks.equal(update.count(in: tree), left, "entries that the update left")
      checks.equal(try update.rank(of: bytes("3").span.bytes, in: tree), left, "rank in the update")
      checks.equal(try reader.count(), before, "entries that a reader sees meanwhile")
    }
    checks.equal(try reader.count(), left, "entries left, forward \(forward)")
  }
  try database.update(.published) { update in
    var keys = KeyList()
    for key in ["1000", "1001", "1002"] { keys.append(bytes(key).span.bytes) }
    let found = try update.get(keys, in: update.tree("t")).map { $0.map(text) }
    checks.equal(found, [nil, "2", nil], "values of many keys in an update")
  }
}
