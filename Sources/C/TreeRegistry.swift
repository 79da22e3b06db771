// What an `nt_tree` points to: only a name. Each transaction finds the tree of that name for itself, so a handle stays
// safe after its tree is dropped or its creation is rolled back.

import NeedletailThreads

typealias TreePointer = UnsafeMutablePointer<TreeHandle>

struct TreeHandle {
  let owner: DatabasePointer
  /// Handles are numbered from 0, for `TreeCache`.
  let number: Int
  let name: String
}

/// The tree handles of one database, one for each name.
final class TreeRegistry {
  static let defaultName = "default"
  let defaultTree: TreePointer
  private let owner: DatabasePointer
  /// Addresses by the name's bytes: Swift considers some different names equal.
  private let named = Guarded<[[UInt8]: UInt]>([:])

  init(owner: DatabasePointer) {
    self.owner = owner
    defaultTree = .allocate(capacity: 1)
    defaultTree.initialize(to: TreeHandle(owner: owner, number: 0, name: Self.defaultName))
    named.withLock { $0[Array(Self.defaultName.utf8)] = UInt(bitPattern: defaultTree) }
  }

  deinit {
    for address in named.withLock({ $0.values }) {
      TreePointer(bitPattern: address)?.deinitialize(count: 1).deallocate()
    }
  }

  func handle(named name: String) -> OpaquePointer? {
    let key = Array(name.utf8)
    return named.withLock { named in
      if let address = named[key] { return OpaquePointer(bitPattern: address) }
      let tree = TreePointer.allocate(capacity: 1)
      tree.initialize(to: TreeHandle(owner: owner, number: named.count, name: name))
      named[key] = UInt(bitPattern: tree)
      return OpaquePointer(tree)
    }
  }
}
