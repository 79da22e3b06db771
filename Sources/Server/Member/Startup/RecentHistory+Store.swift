// Reads a replica's last revisions from its store at a start. This reads pages, so it is not part of the replica's core.
import NeedletailBackend
import NeedletailSystem
import NeedletailMVCC

extension RecentHistory {
  /// The history ends early at a corrupted revision, which does not prevent a start.
  init(of store: Store) throws(MVCCError) {
    self.init()
    let reader: ReaderHandle
    do { reader = try store.database.makeReader() } catch { throw .storage(error) }
    defer { reader.free() }
    defer { reader.unpin() }
    let view = reader.pin()
    var (revision, found, bytes) = (view.word(StoreWord.appliedIndex), [ReplicaEntry](), 0)
    while revision > Store.firstRevision, found.count <= Self.revisionsMax, bytes <= Self.bytesMax,
      let entry = try? Self.read(revision, store, view, bytesMax: found.isEmpty ? .max : 16 * Self.bytesMax)
    {
      if !found.isEmpty { bytes += entry.bytes.count }
      found.append(entry)
      revision -= 1
    }
    append(ArraySlice(found.reversed()))
  }

  /// Nil if the revision's rows take more than `bytesMax`. Throws if it is compacted.
  private static func read(
    _ revision: UInt64, _ store: Store, _ view: SnapshotView, bytesMax: Int
  ) throws -> ReplicaEntry? {
    var (window, out) = (EventWindow(), OutBuffer())
    defer { out.free() }
    (window.rowsMax, window.revisionBytesMax) = (1, bytesMax)
    _ = try store.changes(view, after: revision - 1, window, wants: { _ in true }) {
      $0.append(to: &out, withPrevious: false)
    }
    return try ReplicaEntry.revisions(in: out.bytes).first { $0.index == revision }
  }
}
