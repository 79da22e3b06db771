// Reads the users and roles of a data directory that no server has open.
import NeedletailBackend

extension UserTable {
  package static func read(directory: String) throws -> UserTable {
    var options = DatabaseOptions()
    (options.create, options.readOnly) = (false, true)
    let database = try Database.open(directory + "/member/db", options)
    defer { database.close() }
    let reader = try database.makeReader()
    defer { reader.free() }
    defer { reader.unpin() }
    return try UserTable(reader.pin())
  }
}
