// Keys of the tree `v2`; docs/internals/format-mvcc.md has all of its rows.

enum V2Row {
  static let treeName = "v2"
  /// The index, a u64.
  static let index = [UInt8(ascii: "i")]

  private static func name(_ kind: Character, _ number: UInt64) -> [UInt8] {
    [kind.asciiValue ?? 0] + withUnsafeBytes(of: number.bigEndian) { Array($0) }
  }

  // MARK: Nodes, ordered by depth first so that a directory's children are adjacent

  static let nodePrefix = 2

  static func node(_ path: V2Path) -> [UInt8] { [UInt8(ascii: "n"), UInt8(clamping: path.depth)] + path.bytes }

  /// The key prefix of all nodes that are `levels` below a directory.
  static func below(_ path: V2Path, levels: Int = 1) -> [UInt8] {
    [UInt8(ascii: "n"), UInt8(clamping: path.depth + levels)] + path.bytes + [UInt8(ascii: "/")]
  }

  // MARK: Expiries, earliest first

  static let expiryPrefix = 9
  static let expiries = [UInt8(ascii: "x")]

  static func expiry(_ time_ns: Int64, _ path: V2Path) -> [UInt8] {
    name("x", UInt64(clamping: time_ns)) + path.bytes
  }

  // MARK: Events

  static func event(_ index: UInt64) -> [UInt8] { name("e", index) }
}
