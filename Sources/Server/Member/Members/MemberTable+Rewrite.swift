// Edits the member table of a database that no member is running on.
import NeedletailBackend
import NeedletailMVCC

extension MemberTable {
  /// Edits the table in a database file that is not open. The change is durable on return.
  package static func rewrite(_ path: String, _ edit: (inout MemberTable) -> Void) throws(RecoveryError) {
    var options = DatabaseOptions()
    options.create = false
    let database: Database
    do { database = try Database.open(path, options) } catch { throw .database(error) }
    defer { database.close() }
    try rewrite(database, edit)
  }

  /// Edits the table in an open database that has no other writer.
  package static func rewrite(_ database: Database, _ edit: (inout MemberTable) -> Void) throws(RecoveryError) {
    do {
      let reader = try database.makeReader()
      defer { reader.free() }
      let view = reader.pin()
      let old: MemberTable
      do { old = try MemberTable(database, view) } catch {
        reader.unpin()
        throw error
      }
      reader.unpin()
      var new = old
      edit(&new)
      try database.write { batch in try new.save(batch, replacing: old) }
      try database.checkpoint()
    } catch let error as DatabaseError {
      throw .database(error)
    } catch let error as MVCCError {
      throw .store(error)
    } catch {
      throw .store(.corrupt("members: \(error)"))
    }
  }
}
