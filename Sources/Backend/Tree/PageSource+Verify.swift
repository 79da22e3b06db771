// Verifies a page or a large value on its first read since the file was opened. `LeafChecks` says how much of a leaf.

import CNeedletail

extension PageSource {
  @inline(never) func verify(_ root: TreeRoot, _ verified: VerifiedPages) throws(DatabaseError) {
    try verify(root.page, level: Int(root.level), verified) { (page) in
      guard PageHeader(page).crc == root.checksum || mutant(.rootChecksumIgnored) else { return .stale }
      let live = root.level == 0 ? UInt64(PageHeader(page).count) : BranchPage(page).totalCount
      return live == root.live ? nil : .count
    }
  }

  @inline(never)
  func verify(child i: Int, of branch: BranchPage, level: Int, _ verified: VerifiedPages) throws(DatabaseError) {
    prefetchHeader(branch.child(i))
    branch.prefetchFences(of: i, pageSize: pageSize)
    if isCold, awaitFirstUse(of: branch.child(i), isBranch: level > 0), level > 0 { requestSiblings(of: i, in: branch) }
    try verify(branch.child(i), level: level, verified) { branch.fault(ofChild: i, $0, PageGeometry(known: pageSize)) }
  }

  /// `fault` checks the page against its parent.
  @inline(never) private func verify(
    _ id: PageID, level: Int, _ verified: VerifiedPages, _ fault: (UnsafeRawPointer) -> CorruptionReason?
  ) throws(DatabaseError) {
    if let residency {
      return try residency.admit(PageSpan(first: id, count: 1), of: self) { (source) throws(DatabaseError) in
        if let verified = source.verified, !verified.contains(id) {
          try source.verify(id, level: level, verified, fault)
        }
      }
    }
    probe(id)
    // Fetching the page from memory takes longer than all checks. Loads overlap their misses better than the checksum's
    // own do, and some processors drop prefetch instructions.
    let (page, header) = (address(id), PageHeader(address(id)))
    for line in stride(from: 0, to: pageSize, by: 512) { for i in 0..<8 { nt_touch(page + line + 64 &* i) } }
    guard header.id == id, header.kind == PageHeader.kind(level: level) else { throw wrongPage(page, id, level: level) }
    let (geometry, checks) = (PageGeometry(known: pageSize), level == 0 ? verified.checks : .entries)
    let own = checks == .page ? geometry.fault(inEndsOf: LeafPage(page)) : geometry.fault(in: page, level: level)
    let reason = own ?? fault(page)
    guard header.checksum(pageSize: pageSize) == header.crc else { throw .corrupt(page: id, reason: .checksum) }
    if let reason { throw .corrupt(page: id, reason: reason) }
    // The pages that this process has written are already marked.
    guard header.transaction <= verified.newest else { throw .corrupt(page: id, reason: .transaction) }
    verified.insert(id, passed: checks)
  }

  @inline(never) func verify(_ run: OverflowReference, pages: Int, _ verified: VerifiedPages) throws(DatabaseError) {
    if let residency {
      return try residency.admit(PageSpan(first: run.first, count: pages), of: self) { (source) throws(DatabaseError) in
        _ = try source.storedValue(run, isRequested: true)
      }
    }
    let page = address(run.first)
    if isCold {
      noteFirstUse(pages: pages)
      // The last page arrives last, unless the run is too long to have been requested whole.
      waiting { nt_touch(page + (pages <= windowPages ? pages &- 1 : 0) &* pageSize) }
    }
    if pages > 1, !isCold { probeOrRequest(run: run.first, pages: pages) }
    try run.verify(page)
    verified.insert(run: run.first, value: page)
  }
}
