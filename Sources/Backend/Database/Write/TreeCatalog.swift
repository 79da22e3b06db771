// The names and roots of a batch's trees.

/// Indexed by `TreeID`. A dropped tree leaves a slot with an empty name, unless it was the last.
struct TreeCatalog {
  private(set) var roots: [TreeRoot] = []
  private(set) var names: [String] = []
  /// Whether the batch has changed `names`.
  private(set) var hasNewNames = false
  /// Changes when a tree's slot may be reassigned: the tree is dropped or renamed, or the batch that created it is aborted. It
  /// starts at a random value, so that a handle from another database is resolved by name.
  private(set) var generation = UInt64.random(in: 0...(.max / 2))
  /// Whether the batch has created a tree for which a handle may exist.
  private var hasNewHandles = false

  @inline(__always) mutating func open(after snapshot: SnapshotPointer, names: [String]) {
    if roots.count != snapshot.pointee.treeCount { roots = snapshot.pointee.rootList }
    roots.withUnsafeMutableBufferPointer { roots in for i in roots.indices { roots[i] = snapshot.pointee.roots[i] } }
    self.names = names
    hasNewNames = false
    hasNewHandles = false
  }

  // MARK: Names

  @inline(__always) func tree(named name: String) -> TreeID? { TreeNames.tree(named: name, in: names) }

  var hasContainer: Bool { names.count > namedTreesMax }

  /// Whether a new tree can have its own root. The meta page accepts only short names, and no two that are canonically
  /// equivalent in Unicode.
  func canHaveRoot(for name: String) -> Bool {
    let own = names.prefix(namedTreesMax)
    return Meta.isValidName(name) && !own.contains(name) && (own.count < namedTreesMax || own.contains(""))
  }

  /// Whether a tree can keep its own root under that name.
  func canRename(_ tree: TreeID, to name: String) -> Bool {
    let equivalent = names.prefix(namedTreesMax).firstIndex(of: name)
    return Meta.isValidName(name) && (equivalent == nil || equivalent == Int(tree.raw))
  }

  var firstFreeSlot: Int { names.prefix(namedTreesMax).firstIndex(of: "") ?? names.count }

  /// Renames a slot, or appends an empty tree.
  mutating func setName(_ name: String, _ slot: Int) {
    if slot == names.count {
      names.append(name)
      roots.append(.empty)
    } else {
      names[slot] = name
    }
    hasNewNames = true
    checkInvariants()
  }

  mutating func removeLast() {
    names.removeLast()
    roots.removeLast()
    hasNewNames = true
    checkInvariants()
  }

  // MARK: Handles

  mutating func noteNewHandle() { hasNewHandles = true }

  mutating func invalidateHandles() { generation &+= 1 }

  /// The batch will not be published, so the trees that it created do not exist.
  mutating func abandon() {
    if hasNewHandles, !mutant(.placesKeptByAbandoned) { invalidateHandles() }
  }

  // MARK: Roots

  @inline(__always) mutating func setRoot(of tree: TreeID, _ root: TreeRoot) { roots[Int(tree.raw)] = root }

  /// Keeps the entry count. A scratch page has no checksum yet.
  @inline(__always) mutating func moveRoot(of tree: TreeID, to page: PageID, checksum: UInt32 = 0, level: Int32) {
    roots[Int(tree.raw)] = TreeRoot(page: page, checksum: checksum, level: level, live: roots[Int(tree.raw)].live)
  }

  @inline(__always) mutating func addLive(_ tree: TreeID, _ delta: Int64) { roots[Int(tree.raw)].addLive(delta) }

  /// Seals the dirty pages of all trees, which `ScratchPages.assign` has numbered.
  @inline(__always) mutating func seal(_ scratch: ScratchPages) {
    for i in roots.indices where roots[i].page & dirtyBit != 0 {
      let root = scratch.sealTree(roots[i].page)
      (roots[i].page, roots[i].checksum) = (root.id, root.crc)
    }
  }

  private func checkInvariants() { assert(names.count == roots.count && names.count <= treesMax) }
}
