// Opens a replica's database, and pins its snapshots by the protocol of `SharedStatus`.

import Glibc
import NeedletailBackend
import NeedletailSystem

/// Any number of threads may use it, each with a reader of its own.
package struct LocalSource: ~Copyable, Sendable {
  private static var second_ns: UInt64 { 1_000_000_000 }

  /// An idle replica probes its upstream once a second.
  package static var stalenessLimitMin_ns: UInt64 { 2 * second_ns }

  package let database: Database
  private let dataDirectory: String
  private let status: SharedStatus
  private let maxStaleness_ns: UInt64?

  /// Throws unless a replica has served since all processes closed the file. The store may be stale.
  package static func open(dataDirectory: String, maxStaleness_ns: UInt64?) throws(LocalStoreError) -> LocalSource {
    guard maxStaleness_ns ?? .max >= stalenessLimitMin_ns else { throw .stalenessLimitInvalid }
    let database = try openDatabase(in: dataDirectory)
    guard let status = database.sharedStatus else { throw .unavailable(dataDirectory: dataDirectory) }
    let source = LocalSource(
      database: database, dataDirectory: dataDirectory, status: status, maxStaleness_ns: maxStaleness_ns)
    let reader = try engine { () throws(DatabaseError) in try database.makeReader() }
    defer { reader.free() }
    var view: LocalView?
    _ = try source.pinAvailable(reader, &view)
    return source
  }

  private static func openDatabase(in dataDirectory: String) throws(LocalStoreError) -> Database {
    let path = dataDirectory + "/member/db"
    // Do not become the file's first participant. That would create db-shm beside a stopped member, and keep it from
    // starting. If the file is unreadable, the open reports why.
    guard FileLock.isShared(path) || faccessat(AT_FDCWD, path, R_OK, AT_EACCESS) != 0 else {
      throw .unavailable(dataDirectory: dataDirectory)
    }
    var options = DatabaseOptions()
    (options.readOnly, options.shared, options.mustParticipate, options.triesReplacement) = (true, true, true, false)
    do { return try Database.open(path, options) } catch {
      switch error {
      case .io(_, ENOENT, _), .inUse: throw .unavailable(dataDirectory: dataDirectory)
      default: throw .database(error)
      }
    }
  }

  /// Pins the latest snapshot, and sets `view`, which belongs to `reader` and is kept while the snapshot is the same.
  /// The caller must unpin, also after an error.
  @inline(__always) package func pin(
    _ reader: ReaderHandle, minRevision: Int64, _ view: inout LocalView?
  ) throws(LocalStoreError) {
    let age_ns = try pinAvailable(reader, &view)
    guard _fastPath(age_ns <= maxStaleness_ns ?? .max) else { throw .stale }
    let revision = view?.revision ?? 0
    guard _fastPath(revision >= minRevision) else { throw .behind(revision: revision, minRevision: minRevision) }
  }

  /// Returns the snapshot's staleness, which is `max` if no probe has confirmed it.
  @inline(__always)
  private func pinAvailable(_ reader: ReaderHandle, _ view: inout LocalView?) throws(LocalStoreError) -> UInt64 {
    while true {
      let available = status.available
      let confirmedAt_ns = status.confirmedAt_ns
      let now_ns = bootNanoseconds()
      // A time in the future comes from another time namespace, and proves nothing.
      let age_ns = confirmedAt_ns == 0 || confirmedAt_ns > now_ns ? .max : now_ns &- confirmedAt_ns
      let snapshot = reader.pinAtPath()
      try engine { () throws(DatabaseError) in try snapshot.checkOpen() }
      guard _fastPath(status.available == available) else { continue }
      guard _fastPath(available != 0) else { throw .unavailable(dataDirectory: dataDirectory) }
      if _slowPath(view?.transaction != snapshot.transaction) { view = try LocalView(snapshot) }
      return age_ns
    }
  }
}
