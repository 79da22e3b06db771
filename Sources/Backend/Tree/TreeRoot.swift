// Tree IDs and roots. A snapshot holds one root for each tree, so finding it costs nothing.

/// A tree's number inside its database; found once by name, then used for every access.
package struct TreeID: Sendable, Equatable, Hashable {
  package let raw: UInt8
  package init(_ raw: UInt8) { self.raw = raw }
}

/// Two words, because every reader's view of a tree has a copy.
struct TreeRoot: Equatable {
  /// 0: the tree is empty (page 0 is a meta page and never a root).
  var page: PageID
  /// Of a root in the file.
  var checksum: UInt32
  /// `live` above the 8 bits of `level`. No file has room for 2⁵⁶ entries.
  private var size: UInt64

  @inline(__always) init(page: PageID, checksum: UInt32 = 0, level: Int32, live: UInt64) {
    (self.page, self.checksum, size) = (page, checksum, live &<< 8 | UInt64(UInt8(truncatingIfNeeded: level)))
  }

  /// Level of the root page: 0 when it is a leaf.
  @inline(__always) var level: Int32 { Int32(truncatingIfNeeded: size & 255) }
  @inline(__always) var live: UInt64 { size &>> 8 }

  @inline(__always) mutating func addLive(_ delta: Int64) { size &+= UInt64(bitPattern: delta) &<< 8 }

  static var empty: TreeRoot { TreeRoot(page: 0, level: 0, live: 0) }
}

/// The maximum number of trees that have their own root in the meta page.
let namedTreesMax = 48
/// The container of the packed trees: see `PackedTree`.
let containerTree = TreeID(UInt8(namedTreesMax))
let treesMax = namedTreesMax + 1

/// The maximum length of a tree's name, in bytes.
let treeNameMax = 32 << 10

func isTreeName(_ name: String) -> Bool { 1...treeNameMax ~= name.utf8.count }

/// Compares names as bytes. Swift's `==` treats a precomposed and a decomposed é as equal.
func isSameName(_ a: String, _ b: String) -> Bool {
  a.utf8.count == b.utf8.count && a.withNameBytes { a in b.withNameBytes { compareKeys(a, $0) == 0 } }
}
