// The writer's side of local reads in the test's process: a real store in a shared database, and a status that the test
// sets. Tests/EndToEnd/replica/test_local_reads.py has the tests with a real replica.

import Glibc
import NeedletailBackend
import NeedletailLocal
import NeedletailMVCC
import NeedletailSystem
import TestSupport

final class FakeReplica {
  let database: Database
  let store: Store
  private let writer: StoreWriter

  /// Closing or releasing it acts as a crash.
  init(_ directory: String) throws {
    for path in [directory, directory + "/member"] { mkdir(path, 0o700) }
    var options = DatabaseOptions()
    (options.shared, options.savesAtClose) = (true, false)
    database = try Database.open(directory + "/member/db", options)
    store = try Store.open(database, identity: StoreIdentity(clusterID: 1, memberID: 2))
    writer = StoreWriter(store)
  }

  /// A time of 1 is the machine's boot, which is stale under any limit of these tests. 0 means no probe.
  func serve(confirmedAt_ns: UInt64 = bootNanoseconds()) {
    database.setSharedStatus(isAvailable: true, confirmedAt_ns: confirmedAt_ns)
  }

  /// Each key gets a revision of its own.
  func put(_ keys: [String], _ value: String) throws {
    var response = OutBuffer()
    defer { response.free() }
    try database.write { batch in
      try writer.begin(batch)
      for key in keys {
        try Array(key.utf8).withUnsafeBytes { key in
          try Array(value.utf8).withUnsafeBytes {
            try writer.put(batch, PutCommand(key: key, value: $0), term: 1, into: &response)
          }
        }
      }
      writer.finish(batch, appliedIndex: batch.word(StoreWord.appliedIndex) + 1, appliedTerm: 1)
    }
  }

  /// Removes all history.
  func compact() throws {
    var response = OutBuffer()
    defer { response.free() }
    try database.write { batch in
      try writer.begin(batch)
      try writer.compact(batch, to: Int64(batch.word(StoreWord.revision)), term: 1, into: &response)
      writer.finish(batch, appliedIndex: batch.word(StoreWord.appliedIndex) + 1, appliedTerm: 1)
    }
    while try database.write({ try writer.removeCompacted($0, rowsMax: 10_000) }) != nil {}
  }
}

func text(_ bytes: RawSpan) -> String { bytes.withUnsafeBytes { String(decoding: $0, as: UTF8.self) } }

extension LocalSnapshot {
  func value(_ key: String) throws -> String? {
    guard let record = try get(key) else { return nil }
    return text(record.value)
  }
}

extension LocalStore {
  func value(_ key: String) throws -> String? { try read { try $0.value(key) } }
}
