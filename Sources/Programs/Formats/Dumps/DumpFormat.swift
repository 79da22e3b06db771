// The text format of LMDB's mdb_dump and mdb_load.
//
// A dump is a sequence of sections, one for each database. A section has `keyword=value` lines, `HEADER=END`, a key
// line and a value line for each entry, and `DATA=END`. Key and value lines start with a space.

import NeedletailSystem

/// How keys and values are written. The raw value is that of the header's `format`.
package enum DumpEncoding: String {
  /// Two hexadecimal digits for each byte.
  case bytevalue
  /// Printable ASCII as it is. Other bytes are a backslash and two hexadecimal digits.
  case print
}

package enum DumpFormat {
  /// The tree that holds LMDB's unnamed database.
  package static let unnamedTree = "default"
  /// An empty tree. In a file that has it, a named database `default` is separate from the unnamed one.
  package static let separateDefaultMark = "default\0separate"
  /// In such a file, this takes the place of `default` in the name of that database's tree.
  package static let separateDefault = "default\0named"
  /// The engine's limit.
  package static let keyMax = 16 << 20
  /// LMDB's limit for keys and for the names of databases.
  package static let lmdbKeyMax = 511

  /// Whether `value` has the shape of the record that LMDB keeps in its unnamed database for each named one. A dump
  /// does not mark these records.
  package static func isDatabaseRecord(_ bytes: UnsafeRawBufferPointer) -> Bool {
    guard bytes.count == 48 else { return false }
    let flags = bytes.loadUnaligned(fromByteOffset: 4, as: UInt16.self)
    let depth = bytes.loadUnaligned(fromByteOffset: 6, as: UInt16.self)
    let leaves = bytes.loadUnaligned(fromByteOffset: 16, as: UInt64.self)
    let entries = bytes.loadUnaligned(fromByteOffset: 32, as: UInt64.self)
    let root = bytes.loadUnaligned(fromByteOffset: 40, as: UInt64.self)
    guard bytes.loadUnaligned(as: UInt32.self) == 0, flags < 0x80 else { return false }
    if depth == 0 { return entries == 0 && root == .max }
    return depth <= 32 && leaves > 0 && entries >= leaves && (2..<1 << 40).contains(root)
  }
}

package struct DumpError: SystemFailure, Equatable, CustomStringConvertible {
  package let description: String

  package init(_ description: String) { self.description = description }

  package init(_ error: SystemError) { description = "cannot \(error)" }

  package init(line: Int, _ reason: String) { description = "line \(line): \(reason)" }
}
