// Changes of stored data that each run once. docs/internals/format-keys.md specifies the table that records them.

import FoundationEssentials
import NeedletailBackend
import Synchronization

/// A named change of a database's tables, for `Database.migrate(_:)`.
public struct Migration: Sendable {
  /// Identifies the migration in the file. Never change it once a database has run the migration.
  public let name: String
  fileprivate let body: @Sendable (borrowing Update) throws -> Void

  /// Describes a migration. `body` makes its changes, and also runs on a new, empty database.
  ///
  /// The closure is `Sendable` so that the list can be a static constant. It runs on the thread that calls `migrate`, so
  /// capturing other values only causes a warning.
  @preconcurrency public init(_ name: String, _ body: @escaping @Sendable (borrowing Update) throws -> Void) {
    (self.name, self.body) = (name, body)
  }

  /// The names of the migrations that a database has run.
  public static var applied: Table<String, Void> { Table("needletail.migrations", values: .empty) }
}

/// The list of migrations does not fit the database, or is invalid.
public struct MigrationError: Error, CustomStringConvertible, LocalizedError {
  /// What is wrong. It is not an enumeration, so that later releases can add kinds.
  public struct Kind: Hashable, Sendable {
    private let name: String

    /// The database has run a migration that the list lacks, usually because a newer program has used it. A write before
    /// any call of `migrate` counts as an empty list.
    public static let unknown = Kind(name: "unknown")
    /// A name is empty, or is in the list twice.
    public static let invalidName = Kind(name: "invalidName")
  }

  /// What is wrong.
  public let kind: Kind
  /// The names that are unknown, or the invalid one.
  public let names: [String]

  /// A message with the names and the remedy.
  public var description: String {
    let list = names.map(\.debugDescription).joined(separator: ", ")
    return kind == .unknown
      ? "the database has run migrations that this program does not know: \(list); pass them to `migrate` before writing, "
        + "use the newer program that has run them, or restore a backup from before"
      : "invalid migration name \(list): each migration needs a name of its own that is not empty"
  }

  /// The same text as `description`.
  public var errorDescription: String? { description }
}

extension Database {
  /// Runs the migrations that this database has not run yet, in the order of the list. Returns their names.
  ///
  /// Call it after `open`, with all migrations that the program has ever had. Each runs in one durable update, which also
  /// records its name in `Migration.applied`. So it takes effect once and completely, even if the process is killed, or
  /// if several threads or processes call this at once. If none is due, the call only reads.
  ///
  /// Throws `MigrationError` if the database has run a migration that the list lacks. If a migration throws, its changes
  /// are rolled back and the call rethrows that error. The earlier migrations remain. Also throws the errors of `update`.
  @discardableResult
  public func migrate(_ migrations: [Migration]) throws -> [String] {
    // As bytes, because Swift's `==` equates names that are different keys.
    var known: Set<[UInt8]> = []
    for migration in migrations where migration.name.isEmpty || !known.insert([UInt8](migration.name.utf8)).inserted {
      throw MigrationError(kind: .invalidName, names: [migration.name])
    }
    let applied = try read { try $0.appliedMigrations(of: known) }
    hasMigrated.store(true, ordering: .relaxed)
    return try migrations.filter { migration in
      let name = [UInt8](migration.name.utf8)
      guard !applied.contains(name) else { return false }
      return try update(.durable) { update in
        // Another writer may have migrated since the read.
        guard try !update.appliedMigrations(of: known).contains(name) else { return false }
        try migration.body(update)
        try update.put(migration.name, in: Migration.applied)
        return true
      }
    }.map(\.name)
  }
}

extension Update {
  /// A program that has not called `migrate` knows no migration. It could drop the fields that one has added to a row.
  func checkMigrations(beforeWriting table: String) throws {
    guard !hasMigrated, table != Migration.applied.name, try existingTree(Migration.applied.name) != nil else { return }
    _ = try appliedMigrations(of: [])
  }
}

extension TableReader where Self: ~Copyable & ~Escapable {
  /// Throws if one of them is not known.
  fileprivate func appliedMigrations(of known: Set<[UInt8]>) throws -> Set<[UInt8]> {
    let names = try keys(in: Table<[UInt8], Void>(Migration.applied.name, values: .empty))
    let unknown = names.filter { !known.contains($0) }.map { String(decoding: $0, as: UTF8.self) }
    guard unknown.isEmpty else { throw MigrationError(kind: .unknown, names: unknown) }
    return Set(names)
  }
}
