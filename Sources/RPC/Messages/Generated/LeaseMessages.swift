// Written by `make generate` from proto/: a change belongs there.

package struct LeaseGrantRequest: Equatable, Sendable {
  /// The TTL in seconds. The server raises a lower value to its minimum TTL.
  package var ttl: Int64
  /// The ID of the lease; 0 = the server chooses.
  package var id: Int64

  @inlinable
  package init(ttl: Int64 = 0, id: Int64 = 0) {
    self.ttl = ttl
    self.id = id
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: ttl = try reader.int64(tag)
      case 2: id = try reader.int64(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension LeaseGrantRequest: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: ttl)
    size += ProtoWriter.size(field: id)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, ttl)
    writer.field(2, id)
  }
}

/// A LeaseTimeToLiveRequest. Also a LeaseRevokeRequest, LeaseKeepAliveRequest or LeaseStatus, which has only an ID.
package struct LeaseRequest: Equatable, Sendable {
  package var id: Int64
  /// Return the keys that are attached to the lease.
  package var keys: Bool

  @inlinable
  package init(_ id: Int64 = 0, keys: Bool = false) {
    self.id = id
    self.keys = keys
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: id = try reader.int64(tag)
      case 2: keys = try reader.bool(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension LeaseRequest: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: id)
    size += ProtoWriter.size(field: keys)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, id)
    writer.field(2, keys)
  }
}

/// The remaining TTL of a lease. Only servers create this message.
package struct LeaseCheckpoint: Equatable, Sendable {
  package var id: Int64
  package var remainingTTL: Int64

  @inlinable
  package init(id: Int64 = 0, remainingTTL: Int64 = 0) {
    self.id = id
    self.remainingTTL = remainingTTL
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: id = try reader.int64(tag)
      case 2: remainingTTL = try reader.int64(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension LeaseCheckpoint: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: id)
    size += ProtoWriter.size(field: remainingTTL)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, id)
    writer.field(2, remainingTTL)
  }
}

package struct LeaseCheckpointRequest: Equatable, Sendable {
  package var checkpoints: [LeaseCheckpoint]

  @inlinable
  package init(_ checkpoints: [LeaseCheckpoint] = []) {
    self.checkpoints = checkpoints
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: checkpoints.append(try LeaseCheckpoint(reader.bytes(tag)))
      default: try reader.skip(tag)
      }
    }
  }
}

extension LeaseCheckpointRequest: ProtoEncodable {
  package var encodedSize: Int {
    ProtoWriter.size(field: checkpoints)
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, checkpoints)
  }
}

/// The response to a lease grant, revoke, keep-alive or time-to-live request.
public struct LeaseResponse: Equatable, Sendable {
  /// The response header, which identifies the responding member and the store revision.
  public var header = ResponseHeader()
  /// The ID of the lease.
  public var id: Int64 = 0
  /// The TTL in seconds: the granted TTL for a grant or keep-alive request, or the remaining TTL for a time-to-live
  /// request. If the lease does not exist, it is 0 for a keep-alive and -1 for a time-to-live request.
  public var ttl: Int64 = 0
  /// The TTL that the lease was granted with, in seconds. It is set only for a time-to-live request.
  public var grantedTTL: Int64 = 0
  /// The keys attached to the lease, if a time-to-live request specified that they be returned.
  public var keys: [[UInt8]] = []

  /// Creates an empty response.
  public init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      case 2: id = try reader.int64(tag)
      case 3: ttl = try reader.int64(tag)
      case 4: grantedTTL = try reader.int64(tag)
      case 5: keys.append([UInt8](try reader.bytes(tag)))
      default: try reader.skip(tag)
      }
    }
  }
}

extension LeaseResponse: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: header)
    size += ProtoWriter.size(field: id)
    size += ProtoWriter.size(field: ttl)
    size += ProtoWriter.size(field: grantedTTL)
    size += ProtoWriter.size(field: keys)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
    writer.field(2, id)
    writer.field(3, ttl)
    writer.field(4, grantedTTL)
    writer.field(5, keys)
  }
}
