// What most checks need.

import Foundation
import NeedletailBackend

/// Starts this program with other arguments.
func startAgain(_ arguments: [String]) throws -> Process {
  let program = Process()
  program.executableURL = URL(fileURLWithPath: "/proc/self/exe").resolvingSymlinksInPath()
  program.arguments = arguments
  try program.run()
  return program
}

/// Runs this program with other arguments, and waits for it.
func runAgain(_ arguments: String...) throws -> Process {
  let program = try startAgain(arguments)
  program.waitUntilExit()
  return program
}

extension Database {
  /// Publishes one entry.
  func set(_ key: String, _ value: String = "v", in tree: String = "t") throws {
    try update(.published) { try $0.put(bytes(key).span.bytes, bytes(value).span.bytes, in: $0.tree(tree)) }
  }
}

extension Reader {
  /// The entries of a tree as they are now.
  mutating func count(in tree: String = "t") throws -> UInt64 {
    let snapshot = begin()
    return try snapshot.tree(tree).count
  }
}

/// The entries of a tree of a database that is opened for that alone.
func count(at path: String, in tree: String = "t") throws -> UInt64 {
  let database = try Database.open(path)
  defer { database.close() }
  var reader = try database.reader()
  return try reader.count(in: tree)
}
