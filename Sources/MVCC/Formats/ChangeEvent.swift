// A watch event and its wire encoding, which is etcd's mvccpb.Event for every frontend.
import NeedletailBackend
import NeedletailSystem

/// Owns no memory: its pointers refer to a pinned page or an `EventBlock`.
package struct ChangeEvent {
  package var revision: Revision
  package var isDelete: Bool
  package var key: UnsafeRawBufferPointer
  /// For a put, fields 2…6 of the new KeyValue in wire encoding.
  package var fields = UnsafeRawBufferPointer(start: nil, count: 0)
  /// The same fields as of the previous revision. Nil if the key did not exist then, or if that revision is compacted.
  package var previous: UnsafeRawBufferPointer?

  package init(revision: Revision, isDelete: Bool, key: UnsafeRawBufferPointer) {
    self.revision = revision
    self.isDelete = isDelete
    self.key = key
  }

  private enum Tag {
    /// Field 11 of a WatchResponse.
    static let event: UInt8 = 11 << 3 | 2
    static let type: UInt8 = 1 << 3
    static let pair: UInt8 = 2 << 3 | 2
    static let previous: UInt8 = 3 << 3 | 2
    static let modRevision: UInt8 = 3 << 3
  }

  /// Appends the event to a WatchResponse's `events`. For a deletion, the KeyValue has only the key and mod revision.
  package func append(to out: inout OutBuffer, withPrevious: Bool) {
    let pairFields = isDelete ? 1 + varintSize(revision.main) : fields.count
    let before = withPrevious ? previous : nil
    var size = (isDelete ? 2 : 0) + ChangeEvent.size(key: key.count, fields: pairFields)
    if let before { size += ChangeEvent.size(key: key.count, fields: before.count) }
    let start = out.reserve(size + 11)
    var at = writeVarint(UInt64(size), writeByte(Tag.event, start))
    if isDelete {
      at = writeByte(1, writeByte(Tag.type, at))
      at = writeKey(at, tag: Tag.pair, key: key, fieldsSize: pairFields)
      at = writeVarint(revision.main, writeByte(Tag.modRevision, at))
    } else {
      at = writeKeyValue(at, tag: Tag.pair, key: key, fields: fields)
    }
    if let before { at = writeKeyValue(at, tag: Tag.previous, key: key, fields: before) }
    out.advance(at - start)
  }

  private static func size(key: Int, fields: Int) -> Int {
    let pair = 1 + varintSize(UInt64(key)) + key + fields
    return 1 + varintSize(UInt64(pair)) + pair
  }
}
