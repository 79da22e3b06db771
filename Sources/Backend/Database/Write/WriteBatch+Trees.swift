// Creating and dropping the trees that have their own root. `PackedTree` handles the others.

extension WriteBatch {
  package func tree(named name: String) -> TreeID? { catalog.tree(named: name) }

  /// Returns the tree of that name, and creates it if necessary.
  package func openTree(_ name: String) throws(DatabaseError) -> TreeID {
    guard isOpen else { throw .batchClosed }
    if let tree = tree(named: name) { return tree }
    guard Meta.isValidName(name) else { throw .treeName(name) }
    guard catalog.canHaveRoot(for: name) else { throw .treesFull(maximum: namedTreesMax) }
    let slot = catalog.firstFreeSlot
    setName(name, slot)
    return TreeID(UInt8(slot))
  }

  /// Returns the container of the packed trees, and creates it if necessary.
  func openContainerTree() -> TreeID {
    while catalog.names.count < namedTreesMax { setName("", catalog.names.count) }
    if !catalog.hasContainer { setName("(more trees)", namedTreesMax) }
    return containerTree
  }

  /// Creates the trees of another database in an empty one, with the same IDs.
  package func makeTrees(_ names: [String]) throws(DatabaseError) -> [TreeID] {
    guard isOpen, catalog.names.isEmpty else { throw .batchClosed }
    guard names.count <= treesMax else { throw .treesFull(maximum: treesMax) }
    for (i, name) in names.enumerated() { setName(name, i) }
    return names.indices.map { TreeID(UInt8($0)) }
  }

  func setName(_ name: String, _ slot: Int) {
    catalog.setName(name, slot)
    changed()
  }

  /// Removes a tree and its entries. Returns false if it does not exist. Its ID may be reused.
  package func dropTree(named name: String) throws(DatabaseError) -> Bool {
    guard isOpen else { throw .batchClosed }
    guard let tree = tree(named: name) else { return false }
    try clear(tree)
    if Int(tree.raw) == catalog.names.count - 1 {
      catalog.removeLast()
      changed()
    } else {
      setName("", Int(tree.raw))
    }
    return true
  }

  /// Removes all entries of all trees.
  package func emptyTrees() throws(DatabaseError) {
    for slot in catalog.roots.indices { _ = try delete(TreeID(UInt8(slot)), from: nil, to: nil) }
  }
}
