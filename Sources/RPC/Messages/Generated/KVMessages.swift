// Written by `make generate` from proto/: a change belongs there.

/// The metadata of a response: the responding cluster and member, the store revision and the Raft term.
public struct ResponseHeader: Equatable, Sendable {
  /// The ID of the cluster that sent the response.
  public var clusterID: UInt64
  /// The ID of the member that sent the response.
  public var memberID: UInt64
  /// The revision of the store when the request was processed, even if the request read an earlier revision.
  public var revision: Int64
  /// The Raft term of the last entry that the member has applied, and at least 1.
  public var raftTerm: UInt64

  /// Creates a response header. Omitted fields are 0.
  @inlinable
  public init(clusterID: UInt64 = 0, memberID: UInt64 = 0, revision: Int64 = 0, raftTerm: UInt64 = 0) {
    self.clusterID = clusterID
    self.memberID = memberID
    self.revision = revision
    self.raftTerm = raftTerm
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: clusterID = try reader.uint64(tag)
      case 2: memberID = try reader.uint64(tag)
      case 3: revision = try reader.int64(tag)
      case 4: raftTerm = try reader.uint64(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension ResponseHeader: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: clusterID)
    size += ProtoWriter.size(field: memberID)
    size += ProtoWriter.size(field: revision)
    size += ProtoWriter.size(field: raftTerm)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, clusterID)
    writer.field(2, memberID)
    writer.field(3, revision)
    writer.field(4, raftTerm)
  }
}

/// A key-value pair with its revisions, version and lease.
public struct KeyValue: Equatable, Sendable {
  /// The key.
  public var key: [UInt8]
  /// The revision at which the key was most recently created.
  public var createRevision: Int64
  /// The revision at which the key was last modified.
  public var modRevision: Int64
  /// The version of the key. It is 1 when the key is created and increases with each modification.
  public var version: Int64
  /// The value of the key. It is empty if the request was for keys only.
  public var value: [UInt8]
  /// The ID of the lease attached to the key, or 0 if the key has no lease.
  public var lease: Int64

  /// Creates a key-value pair. Omitted fields are empty or 0.
  @inlinable
  public init(
    key: [UInt8] = [], value: [UInt8] = [], createRevision: Int64 = 0, modRevision: Int64 = 0, version: Int64 = 0,
    lease: Int64 = 0
  ) {
    self.key = key
    self.value = value
    self.createRevision = createRevision
    self.modRevision = modRevision
    self.version = version
    self.lease = lease
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: key = [UInt8](try reader.bytes(tag))
      case 2: createRevision = try reader.int64(tag)
      case 3: modRevision = try reader.int64(tag)
      case 4: version = try reader.int64(tag)
      case 5: value = [UInt8](try reader.bytes(tag))
      case 6: lease = try reader.int64(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension KeyValue: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: key)
    size += ProtoWriter.size(field: createRevision)
    size += ProtoWriter.size(field: modRevision)
    size += ProtoWriter.size(field: version)
    size += ProtoWriter.size(field: value)
    size += ProtoWriter.size(field: lease)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, key)
    writer.field(2, createRevision)
    writer.field(3, modRevision)
    writer.field(4, version)
    writer.field(5, value)
    writer.field(6, lease)
  }
}

/// The response to a KV.Range request.
public struct RangeResponse: Equatable, Sendable {
  /// The response header, which identifies the responding member and the store revision.
  public var header = ResponseHeader()
  /// The key-value pairs that match the request, in the requested sort order.
  public var kvs: [KeyValue] = []
  /// Whether the request's limit excluded further matching keys from the response.
  public var more = false
  /// The total number of keys in the range at the requested revision, regardless of the limit and filters.
  public var count: Int64 = 0

  /// Creates an empty response.
  public init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      case 2: kvs.append(try KeyValue(reader.bytes(tag)))
      case 3: more = try reader.bool(tag)
      case 4: count = try reader.int64(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension RangeResponse: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: header)
    size += ProtoWriter.size(field: kvs)
    size += ProtoWriter.size(field: more)
    size += ProtoWriter.size(field: count)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
    writer.field(2, kvs)
    writer.field(3, more)
    writer.field(4, count)
  }
}

/// The response to a KV.Put request.
public struct PutResponse: Equatable, Sendable {
  /// The response header. Its revision is the revision of the put.
  public var header = ResponseHeader()
  /// The key-value pair before the put. It is set only if it was requested and the key existed.
  public var prevKV: KeyValue?

  /// Creates an empty response.
  public init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      case 2: prevKV = try KeyValue(reader.bytes(tag))
      default: try reader.skip(tag)
      }
    }
  }
}

extension PutResponse: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: header)
    size += ProtoWriter.size(field: prevKV)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
    writer.field(2, prevKV)
  }
}

/// The response to a KV.DeleteRange request.
public struct DeleteRangeResponse: Equatable, Sendable {
  /// The response header. If any key was deleted, its revision is the revision of the deletion.
  public var header = ResponseHeader()
  /// The number of keys deleted.
  public var deleted: Int64 = 0
  /// The deleted key-value pairs, if they were requested.
  public var prevKVs: [KeyValue] = []

  /// Creates an empty response.
  public init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      case 2: deleted = try reader.int64(tag)
      case 3: prevKVs.append(try KeyValue(reader.bytes(tag)))
      default: try reader.skip(tag)
      }
    }
  }
}

extension DeleteRangeResponse: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: header)
    size += ProtoWriter.size(field: deleted)
    size += ProtoWriter.size(field: prevKVs)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
    writer.field(2, deleted)
    writer.field(3, prevKVs)
  }
}

/// A KV.Compact request, which discards the history before `revision`.
package struct CompactionRequest: Equatable, Sendable {
  /// The oldest revision that remains readable.
  package var revision: Int64
  /// The server responds only after it has freed the space of the discarded history.
  package var physical: Bool

  @inlinable
  package init(_ revision: Int64 = 0, _ physical: Bool = false) {
    self.revision = revision
    self.physical = physical
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: revision = try reader.int64(tag)
      case 2: physical = try reader.bool(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension CompactionRequest: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: revision)
    size += ProtoWriter.size(field: physical)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, revision)
    writer.field(2, physical)
  }
}

/// The response to a KV.Compact request.
public struct CompactionResponse: Equatable, Sendable {
  /// The response header, which identifies the responding member and the store revision.
  public var header = ResponseHeader()

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      default: try reader.skip(tag)
      }
    }
  }
}

extension CompactionResponse: ProtoEncodable {
  package var encodedSize: Int {
    ProtoWriter.size(field: header)
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
  }
}

/// The field by which the results of a range request are sorted.
public enum SortTarget: Int32, Sendable {
  case key = 0
  case version = 1
  case create = 2
  case mod = 3
  case value = 4
}

/// The sort order of the results of a range request. By default, results are in ascending key order.
public enum SortOrder: Int32, Sendable {
  case none = 0
  case ascend = 1
  case descend = 2
}

/// The field of the key-value pair to compare.
package enum CompareTarget: Int32, Sendable {
  case version = 0
  case create = 1
  case mod = 2
  case value = 3
  case lease = 4
}

/// The comparison operator, with the key's field on the left and the operand on the right.
package enum CompareResult: Int32, Sendable {
  case equal = 0
  case greater = 1
  case less = 2
  case notEqual = 3
}
