// Views of requests in a received frame: trivial structs that point into its bytes and are valid as long as the frame.
//
// Fields and numbers are etcd's (proto/rpc.proto). If a field repeats, the last value wins. Unknown fields are skipped.
// Only the encoding is checked here. The handler validates the values, such as an empty key or a future revision.

/// KV.Range: one key, or [key, rangeEnd). An empty `rangeEnd` selects only the key, and one zero byte selects all keys
/// from `key` on.
package struct RangeRequestView {
  package var key = UnsafeRawBufferPointer(start: nil, count: 0)
  package var rangeEnd = UnsafeRawBufferPointer(start: nil, count: 0)
  /// The maximum number of key-value pairs; 0 = no limit.
  package var limit: Int64 = 0
  /// Revision to read at; ≤ 0 = the newest.
  package var revision: Int64 = 0
  /// Raw enumeration numbers. The handler rejects unknown ones.
  package var rawSortOrder: Int32 = 0
  package var rawSortTarget: Int32 = 0
  package var serializable = false
  package var keysOnly = false
  package var countOnly = false
  package var minModRevision: Int64 = 0
  package var maxModRevision: Int64 = 0
  package var minCreateRevision: Int64 = 0
  package var maxCreateRevision: Int64 = 0

  @inlinable package init() {}

  @inlinable
  package init(_ body: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(body)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: key = try reader.bytes(tag)
      case 2: rangeEnd = try reader.bytes(tag)
      case 3: limit = try reader.int64(tag)
      case 4: revision = try reader.int64(tag)
      case 5: rawSortOrder = try reader.enumeration(tag)
      case 6: rawSortTarget = try reader.enumeration(tag)
      case 7: serializable = try reader.bool(tag)
      case 8: keysOnly = try reader.bool(tag)
      case 9: countOnly = try reader.bool(tag)
      case 10: minModRevision = try reader.int64(tag)
      case 11: maxModRevision = try reader.int64(tag)
      case 12: minCreateRevision = try reader.int64(tag)
      case 13: maxCreateRevision = try reader.int64(tag)
      default: try reader.skip(tag)
      }
    }
  }

  @inlinable package var sortOrder: SortOrder? { SortOrder(rawValue: rawSortOrder) }
  @inlinable package var sortTarget: SortTarget? { SortTarget(rawValue: rawSortTarget) }
}

/// KV.Put.
package struct PutRequestView {
  package var key = UnsafeRawBufferPointer(start: nil, count: 0)
  package var value = UnsafeRawBufferPointer(start: nil, count: 0)
  /// Lease to attach; 0 = none.
  package var lease: Int64 = 0
  package var prevKV = false
  package var ignoreValue = false
  package var ignoreLease = false

  @inlinable package init() {}

  @inlinable
  package init(_ body: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(body)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: key = try reader.bytes(tag)
      case 2: value = try reader.bytes(tag)
      case 3: lease = try reader.int64(tag)
      case 4: prevKV = try reader.bool(tag)
      case 5: ignoreValue = try reader.bool(tag)
      case 6: ignoreLease = try reader.bool(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

/// KV.DeleteRange. `rangeEnd` as in a range.
package struct DeleteRangeRequestView {
  package var key = UnsafeRawBufferPointer(start: nil, count: 0)
  package var rangeEnd = UnsafeRawBufferPointer(start: nil, count: 0)
  package var prevKV = false

  @inlinable package init() {}

  @inlinable
  package init(_ body: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(body)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: key = try reader.bytes(tag)
      case 2: rangeEnd = try reader.bytes(tag)
      case 3: prevKV = try reader.bool(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

// MARK: Encoders, for clients

extension RangeRequestView: ProtoEncodable {
  @inlinable
  package var encodedSize: Int {
    let ranges = ProtoWriter.size(bytes: key.count) &+ ProtoWriter.size(bytes: rangeEnd.count)
    let cuts = ProtoWriter.size(field: limit) &+ ProtoWriter.size(field: revision)
    let order = ProtoWriter.size(field: Int64(rawSortOrder)) &+ ProtoWriter.size(field: Int64(rawSortTarget))
    let flags =
      ProtoWriter.size(field: serializable) &+ ProtoWriter.size(field: keysOnly) &+ ProtoWriter.size(field: countOnly)
    let mod = ProtoWriter.size(field: minModRevision) &+ ProtoWriter.size(field: maxModRevision)
    let create = ProtoWriter.size(field: minCreateRevision) &+ ProtoWriter.size(field: maxCreateRevision)
    return ranges &+ cuts &+ order &+ flags &+ mod &+ create
  }

  @inlinable
  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, key)
    writer.field(2, rangeEnd)
    writer.field(3, limit)
    writer.field(4, revision)
    writer.field(5, Int64(rawSortOrder))
    writer.field(6, Int64(rawSortTarget))
    writer.field(7, serializable)
    writer.field(8, keysOnly)
    writer.field(9, countOnly)
    writer.field(10, minModRevision)
    writer.field(11, maxModRevision)
    writer.field(12, minCreateRevision)
    writer.field(13, maxCreateRevision)
  }
}

extension PutRequestView: ProtoEncodable {
  @inlinable
  package var encodedSize: Int {
    let pair = ProtoWriter.size(bytes: key.count) &+ ProtoWriter.size(bytes: value.count)
    let flags =
      ProtoWriter.size(field: prevKV) &+ ProtoWriter.size(field: ignoreValue) &+ ProtoWriter.size(field: ignoreLease)
    return pair &+ ProtoWriter.size(field: lease) &+ flags
  }

  @inlinable
  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, key)
    writer.field(2, value)
    writer.field(3, lease)
    writer.field(4, prevKV)
    writer.field(5, ignoreValue)
    writer.field(6, ignoreLease)
  }
}

extension DeleteRangeRequestView: ProtoEncodable {
  @inlinable
  package var encodedSize: Int {
    ProtoWriter.size(bytes: key.count) &+ ProtoWriter.size(bytes: rangeEnd.count) &+ ProtoWriter.size(field: prevKV)
  }

  @inlinable
  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, key)
    writer.field(2, rangeEnd)
    writer.field(3, prevKV)
  }
}
