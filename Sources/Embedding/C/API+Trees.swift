// swift-format-ignore-file: AllPublicDeclarationsHaveDocumentation
// Opening, listing, measuring and removing trees.

import CNeedletailAPI
import Glibc
import NeedletailBackend

@c @implementation public func nt_tree_open(
  _ txn: OpaquePointer?, _ name: UnsafePointer<CChar>?, _ flags: UInt32, _ tree: UnsafeMutablePointer<OpaquePointer?>?
) -> Int32 {
  status { () throws(Failure) in
    let name = name.map { UnsafeRawBufferPointer(start: $0, count: strlen($0)) }
    guard try openTree(txn, name, flags, tree) else {
      throw Failure(.noSuchTree(name.map { String(decoding: $0, as: UTF8.self) } ?? TreeRegistry.defaultName))
    }
    return NT_OK
  }
}

@c @implementation public func nt_tree_open_bytes(
  _ txn: OpaquePointer?, _ name: nt_bytes, _ flags: UInt32, _ tree: UnsafeMutablePointer<OpaquePointer?>?
) -> Int32 {
  status { () throws(Failure) in
    tree?.pointee = nil
    return try openTree(txn, name.asName(), flags, tree) ? NT_OK : NT_NOT_FOUND
  }
}

/// Returns false if the tree does not exist.
private func openTree(
  _ txn: OpaquePointer?, _ name: UnsafeRawBufferPointer?, _ flags: UInt32, _ tree: UnsafeMutablePointer<OpaquePointer?>?
) throws(Failure) -> Bool {
  guard let tree else { throw .null }
  tree.pointee = nil
  let transaction = try TransactionPointer(checking: txn)
  try transaction.checkHasTrees()
  let flags = try Flags(flags, allowed: NT_CREATE | NT_COMPRESSED)
  let accepts = flags.hasAny(NT_COMPRESSED) || transaction.pointee.defaultTree.pointee.acceptsCompressed
  if transaction.isReading, let known = knownTree(name, accepts, in: transaction),
    (try? transaction.slice(of: known)) != nil
  {
    tree.pointee = OpaquePointer(known)
    return true
  }
  let name = if let name { try validName(name) } else { TreeRegistry.defaultName }
  if try !exists(name, accepts, in: transaction) {
    let isDefault = name == TreeRegistry.defaultName
    if flags.hasAny(NT_CREATE), !(isDefault && transaction.isReading) {
      let write = try transaction.beginEdit()
      try engine { () throws(DatabaseError) in
        if flags.hasAny(NT_COMPRESSED) { try write.createCompressedTree(name) } else { _ = try write.createTree(name) }
      }
    } else if !isDefault {
      return false
    }
  }
  tree.pointee = OpaquePointer(transaction.pointee.owner.pointee.trees.handle(named: name, acceptsCompressed: accepts))
  return true
}

private func validName(_ bytes: UnsafeRawBufferPointer) throws(Failure) -> String {
  guard let name = String(validating: bytes, as: UTF8.self) else { throw .invalid("the tree name is not valid UTF-8") }
  guard Database.isValidTreeName(name) else { throw Failure(.treeName(name)) }
  return name
}

private func knownTree(_ name: UnsafeRawBufferPointer?, _ acceptsCompressed: Bool, in transaction: TransactionPointer)
  -> TreePointer?
{
  let name = name ?? transaction.pointee.defaultTree.pointee.utf8
  return transaction.pointee.owner.pointee.trees.known(name, acceptsCompressed: acceptsCompressed)
}

private func exists(_ name: String, _ acceptsCompressed: Bool, in transaction: TransactionPointer) throws(Failure)
  -> Bool
{
  let isPlain = try engine { () throws(DatabaseError) in
    if let write = transaction.pointee.write { return try write.place(named: name) != nil }
    return try transaction.pointee.snapshot?.slice(named: name) != nil
  }
  if isPlain { return true }
  return try name.withNameBytes { (name) throws(Failure) in
    try transaction.findCompressed(name, accepts: acceptsCompressed)
  }
    != nil
}

@c @implementation public func nt_tree_is_compressed(
  _ txn: OpaquePointer?, _ tree: OpaquePointer?, _ isCompressed: UnsafeMutablePointer<Int32>?
) -> Int32 {
  status { () throws(Failure) in
    let transaction = try TransactionPointer(checking: txn)
    guard let isCompressed else { throw .null }
    let tree = transaction.tree(tree)
    _ = try transaction.slice(of: tree)
    isCompressed.pointee = transaction.decoder(of: tree) == nil ? 0 : 1
    return NT_OK
  }
}

@c @implementation public func nt_tree_train(
  _ txn: OpaquePointer?, _ tree: OpaquePointer?, _ count: Int, _ values: UnsafePointer<nt_bytes>?, _ totalBytes: UInt64
) -> Int32 {
  status { () throws(Failure) in
    let transaction = try TransactionPointer(checking: txn)
    let write = try transaction.beginEdit()
    let tree = transaction.tree(tree)
    _ = try transaction.place(of: tree, write)
    try checkCount(count, of: "values")
    guard values != nil || count == 0 else { throw .null }
    let values = UnsafeBufferPointer(start: values, count: count)
    for value in values { _ = try value.asValue() }
    let isTrained = try engine { () throws(DatabaseError) in
      var sample = try TrainingSample(count: count) { .init(start: values[$0].data, count: values[$0].size) }
      sample.totalBytes = totalBytes
      return try write.train(emptyTree: tree.pointee.name, on: sample)
    }
    guard isTrained else { throw .invalid("nt_tree_train needs a compressed tree without entries") }
    return NT_OK
  }
}

@c @implementation public func nt_tree_clear(_ txn: OpaquePointer?, _ tree: OpaquePointer?) -> Int32 {
  status { () throws(Failure) in
    let transaction = try TransactionPointer(checking: txn)
    let write = try transaction.beginEdit()
    let tree = transaction.tree(tree)
    guard let place = try transaction.place(of: tree, write) else { return NT_OK }
    try engine { () throws(DatabaseError) in try write.deleteAll(in: place, named: tree.pointee.name) }
    return NT_OK
  }
}

@c @implementation public func nt_tree_drop(_ txn: OpaquePointer?, _ tree: OpaquePointer?) -> Int32 {
  status { () throws(Failure) in
    let transaction = try TransactionPointer(checking: txn)
    let write = try transaction.beginEdit()
    let tree = transaction.tree(tree)
    guard try transaction.place(of: tree, write) != nil else { return NT_OK }
    try engine { () throws(DatabaseError) in try write.dropTree(tree.pointee.name) }
    return NT_OK
  }
}

@c @implementation public func nt_tree_rename(
  _ txn: OpaquePointer?, _ tree: OpaquePointer?, _ name: UnsafePointer<CChar>?
)
  -> Int32
{
  guard let name else { return Failure.null.report() }
  return nt_tree_rename_bytes(txn, tree, nt_bytes(data: name, size: strlen(name)))
}

@c @implementation public func nt_tree_rename_bytes(_ txn: OpaquePointer?, _ tree: OpaquePointer?, _ name: nt_bytes)
  -> Int32
{
  status { () throws(Failure) in
    let transaction = try TransactionPointer(checking: txn)
    let name = try validName(name.asName())
    let write = try transaction.beginEdit()
    let tree = transaction.tree(tree)
    let isWritten = try transaction.place(of: tree, write) != nil
    try engine { () throws(DatabaseError) in
      // The default tree counts as an empty one until it is written.
      if !isWritten { _ = try write.createTree(tree.pointee.name) }
      try write.renameTree(tree.pointee.name, to: name)
    }
    return NT_OK
  }
}

@c @implementation public func nt_tree_names(
  _ txn: OpaquePointer?, _ names: UnsafeMutablePointer<UnsafePointer<UnsafePointer<CChar>?>?>?,
  _ count: UnsafeMutablePointer<Int>?
) -> Int32 {
  listTrees(txn, names, count) { $0.baseAddress?.assumingMemoryBound(to: CChar.self) }
}

@c @implementation public func nt_tree_names_bytes(
  _ txn: OpaquePointer?, _ names: UnsafeMutablePointer<UnsafePointer<nt_bytes>?>?, _ count: UnsafeMutablePointer<Int>?
) -> Int32 {
  listTrees(txn, names, count) { nt_bytes($0) }
}

private func listTrees<Name>(
  _ txn: OpaquePointer?, _ names: UnsafeMutablePointer<UnsafePointer<Name>?>?, _ count: UnsafeMutablePointer<Int>?,
  as element: (UnsafeRawBufferPointer) -> Name
) -> Int32 {
  status { () throws(Failure) in
    guard let names, let count else { throw .null }
    (names.pointee, count.pointee) = (nil, 0)
    let transaction = try TransactionPointer(checking: txn)
    try transaction.checkHasTrees()
    let all = try engine { () throws(DatabaseError) in
      if let write = transaction.pointee.write { return try write.treeNames() }
      return try transaction.pointee.snapshot?.allTreeNames() ?? []
    }
    let array = cArray(all.sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }, as: element)
    transaction.pointee.names?.deallocate()
    (transaction.pointee.names, transaction.pointee.hasResults) = (UnsafeMutableRawPointer(array), true)
    (names.pointee, count.pointee) = (UnsafePointer(array), all.count)
    return NT_OK
  }
}

/// One allocation: the elements, then the strings, each followed by a zero byte.
private func cArray<Name>(_ strings: [String], as element: (UnsafeRawBufferPointer) -> Name) -> UnsafeMutablePointer<
  Name
> {
  let arrayBytes = strings.count * MemoryLayout<Name>.stride
  let memory = UnsafeMutableRawPointer.allocate(
    byteCount: strings.reduce(arrayBytes) { $0 + $1.utf8.count + 1 }, alignment: 8)
  let array = memory.bindMemory(to: Name.self, capacity: strings.count)
  var next = memory + arrayBytes
  for (i, string) in strings.enumerated() {
    let length = string.utf8.count
    string.withCString { next.copyMemory(from: $0, byteCount: length + 1) }
    (array + i).initialize(to: element(UnsafeRawBufferPointer(start: next, count: length)))
    next += length + 1
  }
  return array
}

@c @implementation public func nt_tree_stat(
  _ txn: OpaquePointer?, _ tree: OpaquePointer?, _ stats: UnsafeMutablePointer<nt_tree_stats>?
) -> Int32 {
  status { () throws(Failure) in
    let transaction = try TransactionPointer(checking: txn)
    guard let stats else { throw .null }
    try checkSize(of: stats)
    let tree = transaction.tree(tree)
    let slice = try transaction.slice(of: tree)
    let found = try engine { () throws(DatabaseError) in
      var found = try slice.pointee.statistics()
      try transaction.decoder(of: tree)?.pointee.addDictionaries(to: &found)
      return found
    }
    stats.pointee = nt_tree_stats(
      size: UInt32(MemoryLayout<nt_tree_stats>.size), depth: UInt32(clamping: found.levels), entries: found.entries,
      branch_pages: found.branchPages, leaf_pages: found.leafPages, overflow_pages: found.overflowPages)
    return NT_OK
  }
}

@c @implementation public func nt_count(
  _ txn: OpaquePointer?, _ tree: OpaquePointer?, _ count: UnsafeMutablePointer<UInt64>?
) -> Int32 {
  status { () throws(Failure) in
    let transaction = try TransactionPointer(checking: txn)
    guard let count else { throw .null }
    let slice = try transaction.slice(of: transaction.tree(tree))
    count.pointee = try engine { () throws(DatabaseError) in try slice.pointee.count() }
    return NT_OK
  }
}

@c @implementation public func nt_rank(
  _ txn: OpaquePointer?, _ tree: OpaquePointer?, _ key: nt_bytes, _ rank: UnsafeMutablePointer<UInt64>?
) -> Int32 {
  status { () throws(Failure) in
    let transaction = try TransactionPointer(checking: txn)
    guard let rank else { throw .null }
    let key = try key.asSeekKey()
    let slice = try transaction.slice(of: transaction.tree(tree))
    rank.pointee = try engine { () throws(DatabaseError) in try slice.pointee.rank(key) }
    return NT_OK
  }
}
