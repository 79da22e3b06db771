// What an `nt_tree` points to: only a name. Each transaction finds the tree of that name for itself, so a handle stays
// safe after its tree is dropped or its creation is rolled back.

import NeedletailBackend
import NeedletailSystem
import Synchronization

typealias TreePointer = UnsafeMutablePointer<TreeHandle>

struct TreeHandle {
  let owner: DatabasePointer
  /// Handles are numbered from 0, for `TreeCache`.
  let number: Int
  /// The name. Readers would share a string's reference count.
  let utf8: UnsafeRawBufferPointer
  /// The caller has passed `NT_COMPRESSED`, and so knows that values may not last.
  let acceptsCompressed: Bool

  var name: String { String(decoding: utf8, as: UTF8.self) }
}

/// The tree handles of one database, one for each name and each `acceptsCompressed`. Finding one takes no lock and writes nothing.
struct TreeRegistry: ~Copyable {
  /// A hash table with linear probing. It is at most half full, and its slots are set once.
  private struct Table {
    let slots: UnsafeMutableBufferPointer<Atomic<TreePointer?>>
    /// Other threads may still be searching the table that this one has replaced.
    let older: UnsafeMutablePointer<Table>?

    static func make(replacing older: UnsafeMutablePointer<Table>?) -> UnsafeMutablePointer<Table> {
      let table = Table(slots: .allocate(capacity: 2 * (older?.pointee.slots.count ?? 8)), older: older)
      for i in 0..<table.slots.count { table.slots.initializeElement(at: i, to: Atomic(nil)) }
      older?.pointee.handles.forEach(table.add)
      let place = UnsafeMutablePointer<Table>.allocate(capacity: 1)
      place.initialize(to: table)
      return place
    }

    var handles: [TreePointer] { (0..<slots.count).compactMap { slots[$0].load(ordering: .relaxed) } }

    /// The name's slot, or the free one that it would get.
    func find(_ name: UnsafeRawBufferPointer, _ acceptsCompressed: Bool) -> (index: Int, tree: TreePointer?) {
      var hasher = Hasher()
      hasher.combine(bytes: name)
      var index = hasher.finalize()
      while true {
        index = (index &+ 1) & (slots.count &- 1)
        guard let tree = slots[index].load(ordering: .acquiring) else { return (index, nil) }
        if compareKeys(tree.pointee.utf8, name) == 0, tree.pointee.acceptsCompressed == acceptsCompressed {
          return (index, tree)
        }
      }
    }

    func add(_ tree: TreePointer) {
      slots[find(tree.pointee.utf8, tree.pointee.acceptsCompressed).index].store(tree, ordering: .releasing)
    }
  }

  static let defaultName = "default"
  let defaultTree: TreePointer
  private let table = Atomic(Table.make(replacing: nil))
  /// The number of handles. Its lock guards every change.
  private let count = Guarded(1)

  /// With `acceptsCompressed`, all handles do.
  init(owner: DatabasePointer, acceptsCompressed: Bool) {
    defaultTree = Self.makeHandle(Self.defaultName, acceptsCompressed, number: 0, owner: owner)
    table.load(ordering: .relaxed).pointee.add(defaultTree)
  }

  deinit {
    var next: UnsafeMutablePointer<Table>? = table.load(ordering: .relaxed)
    for tree in next?.pointee.handles ?? [] {
      tree.pointee.utf8.deallocate()
      tree.deallocate()
    }
    while let table = next {
      next = table.pointee.older
      table.pointee.slots.deallocate()
      table.deallocate()
    }
  }

  var acceptsCompressed: Bool { defaultTree.pointee.acceptsCompressed }

  func known(_ name: UnsafeRawBufferPointer, acceptsCompressed: Bool) -> TreePointer? {
    table.load(ordering: .acquiring).pointee.find(name, acceptsCompressed).tree
  }

  func handle(named name: String, acceptsCompressed: Bool) -> TreePointer {
    count.withLock { count in
      if let tree = name.withNameBytes({ known($0, acceptsCompressed: acceptsCompressed) }) { return tree }
      let tree = Self.makeHandle(name, acceptsCompressed, number: count, owner: defaultTree.pointee.owner)
      count += 1
      var newest = table.load(ordering: .relaxed)
      if 2 * count > newest.pointee.slots.count { newest = Table.make(replacing: newest) }
      newest.pointee.add(tree)
      table.store(newest, ordering: .releasing)
      return tree
    }
  }

  private static func makeHandle(_ name: String, _ acceptsCompressed: Bool, number: Int, owner: DatabasePointer)
    -> TreePointer
  {
    let utf8 = UnsafeMutableRawBufferPointer.allocate(byteCount: name.utf8.count, alignment: 1)
    utf8.copyBytes(from: name.utf8)
    let tree = TreePointer.allocate(capacity: 1)
    tree.initialize(
      to: TreeHandle(
        owner: owner, number: number, utf8: UnsafeRawBufferPointer(utf8), acceptsCompressed: acceptsCompressed))
    return tree
  }
}
