// The workloads of perf/count-reads. Creates "db" in the current directory. Prints how many operations it measured, and
// the nanoseconds of each.
//
// usage: count-reads typed|raw|copied|entries:LENGTH|cursor:LENGTH|steps:LENGTH RECORDS

import Glibc
import NeedletailTables

let valueBytes = 100

@inline(never) func use(_ key: RawSpan, _ value: RawSpan) -> Int { key.byteCount > 0 && value.byteCount > 0 ? 1 : 0 }

@inline(never) func use(_ value: [UInt8]?) -> Int { value?.count == valueBytes ? 1 : 0 }

func prefix(group: Int, size: Int) -> [UInt8] { Array("/registry/\(size)/\(100_000 + group)/".utf8) }

/// Each workload returns the number of values that it has read.
struct Workloads {
  let records: Int
  let numbers = Table<UInt64, [UInt8]>("numbers", values: .bytes)

  func load(_ update: borrowing Update, groupSize: Int?) throws {
    let value = [UInt8](repeating: 7, count: valueBytes)
    for i in 0..<records {
      guard let groupSize else {
        try update.put(UInt64(i), value, in: numbers)
        continue
      }
      let key = prefix(group: i / groupSize, size: groupSize) + Array("pod-\(100_000 + i % groupSize)".utf8)
      try update.put(key, value, in: update.tree("groups"))
    }
  }

  private func scattered(_ i: Int) -> UInt64 { UInt64(i * 7_919 % records) }

  @inline(never) func typedGets(_ snapshot: borrowing ReadTransaction) throws -> Int {
    var found = 0
    for i in 0..<records { found += use(try snapshot.get(scattered(i), in: numbers)) }
    return found
  }

  @inline(never) func rawGets(_ snapshot: borrowing ReadTransaction, copies: Bool) throws -> Int {
    let tree = try snapshot.tree("numbers")
    var found = 0
    for i in 0..<records {
      found += try withUnsafeBytes(of: scattered(i).bigEndian) { key in
        guard let value = try tree.get(key.bytes) else { return 0 }
        return copies ? use(value.withUnsafeBytes { [UInt8]($0) }) : use(key.bytes, value)
      }
    }
    return found
  }

  @inline(never) func entries(_ tree: Tree, _ prefixes: [[UInt8]]) throws -> Int {
    var found = 0
    for prefix in prefixes {
      var entries = try tree.entries(withPrefix: prefix)
      while let entry = try entries.next() { found += use(entry.key, entry.value) }
    }
    return found
  }

  /// The same scans, written by hand.
  @inline(never) func cursors(_ tree: Tree, _ prefixes: [[UInt8]]) throws -> Int {
    var found = 0
    for prefix in prefixes {
      var cursor = tree.cursor()
      var more = try cursor.seek(prefix)
      while more {
        if let entry = try cursor.entry() {
          more = entry.key.withUnsafeBytes { key in
            key.count >= prefix.count && memcmp(key.baseAddress.unsafelyUnwrapped, prefix, prefix.count) == 0
          }
          if more { found += use(entry.key, entry.value) }
        }
        if more { more = try cursor.next() }
      }
    }
    return found
  }

  /// The cheapest use of a cursor, which compares nothing.
  @inline(never) func steps(_ tree: Tree) throws -> Int {
    var cursor = tree.cursor()
    var found = 0
    var more = try cursor.first()
    while more {
      if let entry = try cursor.entry() { found += use(entry.key, entry.value) }
      more = try cursor.next()
    }
    return found
  }
}

/// Returns the time. Callgrind begins a new profile at each `getppid`, which nothing else calls.
func mark() -> Int {
  _ = getppid()
  var time = timespec()
  clock_gettime(CLOCK_MONOTONIC, &time)
  return time.tv_sec * 1_000_000_000 + time.tv_nsec
}

func main(_ name: Substring, groupSize: Int?, records: Int) throws {
  let (database, workloads) = (try Database.open("db"), Workloads(records: records))
  try database.update(.durable) { try workloads.load($0, groupSize: groupSize) }
  let size = groupSize ?? records
  let groups = records / size
  let prefixes = (0..<groups).map { prefix(group: $0 * 7_919 % groups, size: size) }
  func run() throws -> Int {
    try database.read { snapshot in
      switch name {
      case "typed": try workloads.typedGets(snapshot)
      case "raw", "copied": try workloads.rawGets(snapshot, copies: name == "copied")
      case "entries": try workloads.entries(snapshot.tree("groups"), prefixes)
      case "cursor": try workloads.cursors(snapshot.tree("groups"), prefixes)
      case "steps": try workloads.steps(snapshot.tree("groups"))
      default: fatalError("unknown workload \(name)")
      }
    }
  }
  // The first passes verify the pages.
  for _ in 0..<2 { _ = try run() }
  let start_ns = mark()
  let found = try run()
  let elapsed_ns = mark() - start_ns
  withExtendedLifetime(prefixes) { precondition(found == records) }
  print(found, Double(elapsed_ns) / Double(found))
}

let words = CommandLine.arguments[1].split(separator: ":")
try main(words[0], groupSize: words.count > 1 ? Int(words[1]) : nil, records: Int(CommandLine.arguments[2]) ?? 0)
