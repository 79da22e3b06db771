// The table of members that a start finds, or founds.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMessages
import NeedletailRaft

package struct Founding {
  private let directory: DataDirectory
  private let plan: ClusterPlan

  package init(_ directory: DataDirectory, _ plan: ClusterPlan) {
    self.directory = directory
    self.plan = plan
  }

  private var diskID: UInt64 { directory.identityFile.diskID }

  /// The member table that the database has. A missing one is created, and `isNew` is true: the caller must checkpoint it
  /// before the member takes part in a cluster.
  package func members(_ database: Database) throws(RecoveryError) -> (table: MemberTable, isNew: Bool) {
    let found = try read(database)
    // Releases before the first cluster had no table, and no disk was said to be its own.
    if found.diskID == diskID { return (found, false) }
    guard found.diskID == 0 else {
      throw .badIdentity(
        path: directory.databasePath,
        why: "the file belongs to another data directory: restore the original file, or restore a snapshot")
    }
    var table = found == MemberTable() ? try initialTable() : found
    table.diskID = diskID
    do throws(DatabaseError) { try save(table, replacing: found, database) } catch {
      guard tolerates(error) else { throw .database(error) }
    }
    return (table, true)
  }

  /// Makes a new table durable. False if the disk is full and the next start can derive the table from the identity again.
  package func checkpoint(_ database: Database) throws(RecoveryError) -> Bool {
    do throws(DatabaseError) { try database.checkpoint() } catch {
      guard tolerates(error) else { throw .database(error) }
      return false
    }
    return try read(database).diskID == diskID
  }

  /// A single member's existing data must stay readable on a full disk.
  private func tolerates(_ error: DatabaseError) -> Bool {
    guard case .noSpace = error else { return false }
    return directory.identityFile.beganAsSingleMember
  }

  /// The table without all others: none of them ever comes back.
  package func leftAlone(_ table: MemberTable, _ database: Database) throws(RecoveryError) -> MemberTable {
    let id = directory.identity.memberID
    guard !table.config.isAlone(id) else { return table }
    guard !table.records.isEmpty else { throw .neverJoined(path: directory.path) }
    var alone = table
    alone.removed = (table.removed + table.records.map(\.member.id)).filter { $0 != id }
    alone.records = table.records.filter { $0.member.id == id }
    alone.config = ConfigState(voters: [id])
    do { try save(alone, replacing: table, database) } catch { throw .database(error) }
    return alone
  }

  private func read(_ database: Database) throws(RecoveryError) -> MemberTable {
    let reader: ReaderHandle
    do { reader = try database.makeReader() } catch { throw .database(error) }
    defer { reader.free() }
    let view = reader.pin()
    defer { reader.unpin() }
    do { return try MemberTable(database, view) } catch { throw .store(error) }
  }

  private func save(_ table: MemberTable, replacing old: MemberTable, _ database: Database) throws(DatabaseError) {
    let result: Result<Void, any Error> = Result {
      try database.write { batch in try table.save(batch, replacing: old) }
    }
    if case .failure(let error as DatabaseError) = result { throw error }
  }

  /// The identity decides whether this is a single member. The flags only supply the other members, and must agree with it.
  private func initialTable() throws(RecoveryError) -> MemberTable {
    let identity = directory.identity
    let joins = plan.joins || plan.joined != nil
    if directory.identityFile.beganAsSingleMember {
      // Flags of a cluster are ignored only once the directory may hold data.
      guard directory.identityFile.parts.contains(.tree) || (plan.founders.count <= 1 && !joins) else {
        throw .bootstrapInterrupted(path: directory.path)
      }
    } else if plan.founders.count <= 1 || plan.identity != identity || plan.joined != nil {
      guard joins else { throw .bootstrapInterrupted(path: directory.path) }
      // A joining member knows no members until it has installed a snapshot.
      return MemberTable()
    }
    return MemberTable(founding: plan, identity, diskID: diskID)
  }
}

extension MemberTable {
  /// As the plan has it. A store of earlier, whose ids are others, is alone.
  init(founding plan: ClusterPlan, _ identity: StoreIdentity, diskID: UInt64) {
    guard plan.founders.count > 1, identity == plan.identity else {
      var member = Member()
      (member.id, member.name) = (identity.memberID, plan.name)
      (member.peerURLs, member.clientURLs) = (plan.peerURLs, plan.clientURLs)
      self.init(founders: [MemberRecord(member, diskID: diskID)])
      return
    }
    let founders = plan.founders.map { founder in
      var member = Member()
      member.id = MemberID.of(founder.peerURLs, salt: plan.token)
      (member.name, member.peerURLs) = (founder.name, founder.peerURLs)
      return MemberRecord(member)
    }
    self.init(founders: founders, logBegin: 1)
  }

  /// Has a database file that nobody uses hold another table. It is durable on return.
  static func rewrite(_ path: String, _ edit: (inout MemberTable) -> Void) throws(RecoveryError) {
    var options = DatabaseOptions()
    options.create = false
    let database: Database
    do { database = try Database.open(path, options) } catch { throw .database(error) }
    defer { database.close() }
    try rewrite(database, edit)
  }

  /// The same of one that is open, and has no other writer.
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
