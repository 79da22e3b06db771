// Scrubs both meta pages and both bitmaps, which no tree reaches.
//
// Opening loads the meta page and the bitmap of one checkpoint. Afterwards these pages are only written. Without the
// scrub, their corruption would appear only when recovery needs them.
//
// There are no false positives. Only checkpoints write these pages, and the scrub reads them under the checkpoint lock.
// Both slots then hold a complete checkpoint: opening verifies one and writes the other (`settle`). After a checkpoint
// has failed with an I/O error their state is unknown, and nothing is checked.

extension Scrubber {
  /// Checks the meta pages and the next groups of bitmap pages. Returns false after the last group.
  func stepThroughCheckpoints() -> Bool {
    let isAlone = !mutant(.scrubsBesideCheckpoints)
    if isAlone { database.checkpointer.lock.lock() }
    defer { if isAlone { database.checkpointer.lock.unlock() } }
    guard let state = database.checkpointState else { return false }
    source.forget()
    let first = group
    group += groupsMax
    var hasMore = false
    for slot in 0...1 where slot == state.slot || !mutant(.scrubsOneCheckpoint) {
      // Checkpoint numbers are consecutive, and the slots alternate.
      let number = slot == state.slot ? state.number : state.number - 1
      guard let meta = meta(slot: slot, number: number, fileSize: state.fileSize) else { continue }
      let pages = Int(meta.pages)
      let layout = meta.layout(pageSize: geometry.pageSize)
      let groups = layout.groups(pages: pages)
      for group in first..<max(first, min(group, groups)) {
        let id = layout.bitmapPage(group: group, area: slot)
        // The file's last group may be too short to contain its bitmap page.
        if id < pages { check(PageID(id), "bitmap") { self.problem(ofBitmap: PageID(id), meta) } }
      }
      hasMore = hasMore || groups > self.group
    }
    return hasMore
  }

  /// Reads the slot's meta page. Reports it and returns nil if it is corrupt or stale.
  private func meta(slot: Int, number: UInt64, fileSize: UInt64) -> Meta? {
    let offset = FileLayout.metaOffset(slot: slot, pageSize: geometry.pageSize)
    var found: Meta?
    check(PageID(offset >> Int(geometry.shift)), "meta") {
      do throws(DatabaseError) {
        let bytes = try self.read(offset: UInt64(offset), count: metaSize)
        do throws(Meta.Problem) {
          let meta = try Meta(decoding: bytes, fileSize: fileSize)
          guard meta.checkpoint == number || mutant(.scrubsStaleMeta), meta.storeID == self.database.storeID else {
            return (.stale, nil)
          }
          found = meta
          return nil
        } catch {
          return (.checksum, nil)
        }
      } catch {
        return (nil, error.description)
      }
    }
    return found
  }

  private func problem(ofBitmap id: PageID, _ meta: Meta) -> Problem? {
    do throws(DatabaseError) {
      let bytes = try read(offset: UInt64(id) << geometry.shift, count: geometry.pageSize)
      let header = PageHeader(bytes)
      guard header.checksum(pageSize: geometry.pageSize) == header.crc else { return (.checksum, nil) }
      guard header.id == id else { return (.identity, nil) }
      guard header.type == PageType.bitmap.rawValue else { return (.kind, nil) }
      return header.transaction <= meta.transaction ? nil : (.transaction, nil)
    } catch {
      return (nil, error.description)
    }
  }

  private func read(offset: UInt64, count: Int) throws(DatabaseError) -> UnsafeRawPointer {
    let bytes = try source.read(offset: offset, count: count)
    step.pages += 1
    step.bytes += UInt64(count)
    return bytes.baseAddress.unsafelyUnwrapped
  }

  /// As for tree pages, only a problem that persists on a second read is reported.
  private func check(_ id: PageID, _ place: String, _ problem: () -> Problem?) {
    guard let first = problem() else { return }
    source.forget()
    guard let again = problem() else { return }
    step.damage.append(
      Damage(page: id, reason: again.reason ?? first.reason ?? .checksum, place: place, error: again.error))
  }
}

extension Database {
  /// The durable checkpoint's slot and number, and the file's size. Nil if the database is closed or latched. Under the
  /// checkpoint lock.
  var checkpointState: (slot: Int, number: UInt64, fileSize: UInt64)? {
    withWriter { writer in
      guard !writer.isClosed, writer.latch == nil else { return nil }
      return (writer.checkpoints.slot, writer.checkpoints.number, store.size)
    }
  }
}
