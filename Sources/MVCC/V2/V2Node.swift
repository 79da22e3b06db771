// A key of the v2 API: a file with its value, or a directory.
//
//   offset  size
//   0       1     1 = directory, 0 = file
//   1       8     created index
//   9       8     modified index
//   17      8     expiry time in nanoseconds since 1970; 0 = never
//   25      rest  a file's value

struct V2Node: Equatable {
  static let headSize = 25

  var isDirectory = false
  var created: UInt64 = 0
  var modified: UInt64 = 0
  var expiration_ns: Int64 = 0
  var value: [UInt8] = []

  /// The root always exists and has no row.
  static let root = V2Node(isDirectory: true)
}

extension V2Node {
  /// A listing leaves the value in the row.
  init(row: UnsafeRawBufferPointer, copiesValue: Bool = true) throws(MVCCError) {
    guard row.count >= V2Node.headSize, row[0] <= 1 else { throw .corrupt("malformed v2 node") }
    isDirectory = row[0] == 1
    created = UInt64(littleEndian: row.loadUnaligned(fromByteOffset: 1, as: UInt64.self))
    modified = UInt64(littleEndian: row.loadUnaligned(fromByteOffset: 9, as: UInt64.self))
    expiration_ns = Int64(littleEndian: row.loadUnaligned(fromByteOffset: 17, as: Int64.self))
    if copiesValue { value = Array(row[V2Node.headSize...]) }
  }

  var row: [UInt8] {
    var bytes: [UInt8] = [isDirectory ? 1 : 0]
    for number in [created, modified, UInt64(bitPattern: expiration_ns)] {
      withUnsafeBytes(of: number.littleEndian) { bytes += $0 }
    }
    return bytes + value
  }
}
