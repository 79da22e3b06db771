// Tree IDs and roots. A snapshot holds one root for each tree, so finding it costs nothing.

/// A tree's number inside its database; found once by name, then used for every access.
package struct TreeID: Sendable, Equatable, Hashable {
  package let raw: UInt8
  package init(_ raw: UInt8) { self.raw = raw }
}

struct TreeRoot: Equatable {
  /// 0: the tree is empty (page 0 is a meta page and never a root).
  var page: PageID
  /// Level of the root page: 0 when it is a leaf.
  var level: Int32
  var live: UInt64

  static let empty = TreeRoot(page: 0, level: 0, live: 0)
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
