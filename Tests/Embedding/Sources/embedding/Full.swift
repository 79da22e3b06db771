// A file that cannot grow takes what makes it smaller, whatever filled it.

import NeedletailBackend

func deletingFromAFullFile(_ folder: String, _ checks: Checks) throws {
  for pageSize in [512, 4096, 65536] {
    var options = DatabaseOptions()
    options.pageSize = pageSize
    options.reservation = 6 << 20
    let database = try Database.open(folder + "/db\(pageSize)", options)
    defer { database.close() }
    // More trees than have a root of their own: some are flat, some are not.
    let trees = (0..<60).map { "\($0)" }
    try database.update(.published) { update in
      for tree in trees {
        let tree = try update.tree(tree)
        for i in 100..<150 { try update.put(bytes("\(i)").span.bytes, bytes("v").span.bytes, in: tree) }
      }
    }
    var put = 0
    for length in [100_000, 3000, 10] {
      checks.refuses("filling a file with values of \(length) bytes, pages of \(pageSize)") {
        while put < 1_000_000 {
          try database.update(.published) { update in
            let tree = try update.tree(trees[put % trees.count])
            for _ in 0..<20 {
              put += 1
              let value = [UInt8](repeating: 1, count: length)
              try update.put(bytes("x\(put)").span.bytes, value.span.bytes, in: tree)
            }
          }
        }
      } with: {
        if case .noSpace = $0 as? DatabaseError { true } else { false }
      }
    }
    for i in stride(from: 100, to: 150, by: 10) {
      for tree in trees {
        try database.update(.published) { update in
          checks.expect(try update.delete(bytes("\(i)").span.bytes, in: update.tree(tree)), "a deletion in a full file")
        }
      }
    }
    for tree in trees {
      try database.update(.published) { checks.expect(try $0.dropTree(tree), "a tree dropped in a full file") }
    }
    try database.set("k", String(repeating: "v", count: 500_000))
    checks.expect(try database.check().isClean, "the file is sound")
  }
}
