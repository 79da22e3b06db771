// `NewDatabase` with the errors of snapshots.

import Glibc
import NeedletailBackend

package struct DatabaseLoader {
  private let new: NewDatabase

  /// Throws `exists` if `path` exists.
  package init(_ path: String, pageSize: Int, trees: [String]) throws(SnapshotError) {
    do { new = try NewDatabase(path, pageSize: pageSize, trees: trees) } catch { throw .init(error, creating: path) }
  }

  package var geometry: PageGeometry { new.database.geometry }

  package func add(tree: Int, _ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(SnapshotError) {
    do { try new.add(tree: tree, key, value) } catch { throw .database(error) }
  }

  /// Loads entries in any other way, instead of `add`.
  func update(_ body: (borrowing Update) throws -> Void) throws(SnapshotError) {
    try converting { try new.database.update(.published, body) }
  }

  package func finish(words: [UInt64]) throws(SnapshotError) {
    do { try new.finish(words: words) } catch { throw .init(error, creating: new.path) }
  }
}

extension SnapshotError {
  init(_ error: DatabaseError, creating path: String) {
    if case .io(_, EEXIST, _) = error { self = .exists(path: path) } else { self = .database(error) }
  }
}

func converting<R>(_ body: () throws -> R) throws(SnapshotError) -> R {
  do { return try body() } catch {
    throw (error as? DatabaseError).map { .database($0) } ?? error as? SnapshotError ?? .library("\(error)")
  }
}
