// Copies a database by the names of its trees, and encodes their values anew. That can change which trees are compressed.

import NeedletailBackend

extension PinnedEntries {
  /// Includes the packed trees, and names a compressed tree as programs do.
  package func treeNames() throws(SnapshotError) -> [String] { try converting { try view.allTreeNames() } }

  /// As `compact`. Each compressed tree gets one dictionary, trained on all of its values.
  ///
  /// `compresses` chooses a tree's new form, or returns nil to keep it. A tree whose values are all empty is never made
  /// compressed, because it is an index or a marker. With `skip`, values that cannot be decoded are left out.
  package func recode(
    to path: String, pageSize: Int?, compresses: (_ tree: String) -> Bool?, skip: ((_ tree: String) -> Void)? = nil,
    progress: ((SnapshotProgress) -> Bool)?
  ) throws(SnapshotError) {
    let loader = try DatabaseLoader(path, pageSize: pageSize ?? header.pageSize, trees: [])
    var done = SnapshotProgress(entriesInAll: header.entries)
    for name in try treeNames() {
      try loader.update { update in
        let tree = try create(name, compresses: compresses(name), in: update)
        try view.forEachEntry(of: name, skip: skip.map { skip in { skip(name) } }) { key, value in
          try update.putValue(key.bytes, value.bytes, in: tree, appends: true)
          (done.entries, done.bytes) = (done.entries + 1, done.bytes + UInt64(key.count + value.count))
          if let progress, done.entries % 1024 == 0, !progress(done) { throw SnapshotError.cancelled }
        }
      }
    }
    try loader.finish(words: header.words)
  }

  /// Whether `recode` would compress the tree on request.
  package func canCompress(_ name: String) throws(SnapshotError) -> Bool {
    try converting { try view.isCompressed(name) || (name != keyTypesTree && view.hasValues(in: name)) }
  }

  private func create(_ name: String, compresses: Bool?, in update: borrowing Update) throws -> TreeName {
    guard try compresses ?? view.isCompressed(name), try canCompress(name) else { return try update.tree(name) }
    let tree = try update.anyTree(name, createsCompressed: true)
    guard let sample = try view.sample(of: name) else { return tree }
    try update.train(emptyTree: name, on: sample)
    // The old handle would search for the tree at each put.
    return try update.anyTree(name)
  }
}
