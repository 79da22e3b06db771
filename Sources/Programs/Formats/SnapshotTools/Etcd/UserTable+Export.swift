// Writes users and roles as etcd's buckets.
import NeedletailBolt
import NeedletailMember
import NeedletailMessages

extension UserTable {
  func export(to writer: BoltWriter) throws(BoltError) {
    try writer.begin(bucket: "auth")
    try writer.add(Array("authEnabled".utf8), [isEnabled ? 1 : 0])
    try writer.add(Array("authRevision".utf8), withUnsafeBytes(of: revision.bigEndian) { Array($0) })
    try writer.begin(bucket: "authUsers")
    for (name, user) in users.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
      let options = UserAddOptions(noPassword: user.hasNoPassword).encoded()
      let fields = [(1, name), (2, user.password)] + user.roles.map { (3, $0) } + [(4, options)]
      try writer.add(name, UserTable.message(fields))
    }
    try writer.begin(bucket: "authRoles")
    for (name, role) in roles.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
      try writer.add(name, UserTable.message([(1, name)] + role.permissions.map { (2, $0.encoded()) }))
    }
  }

  /// A protobuf message of length-delimited fields.
  private static func message(_ fields: [(number: Int, bytes: [UInt8])]) -> [UInt8] {
    ProtoWriter.bytes(fields.reduce(0) { $0 + ProtoWriter.size(delimited: $1.bytes.count) }) { message in
      for (number, bytes) in fields {
        message.open(number, count: bytes.count)
        bytes.withUnsafeBytes { message.raw($0) }
      }
    }
  }
}
