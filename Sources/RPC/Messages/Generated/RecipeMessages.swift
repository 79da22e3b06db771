// Written by `make generate` from proto/: a change belongs there.

package struct LockRequest: Equatable, Sendable {
  package var name: [UInt8]
  /// The lease that holds the lock. The lock is released when the lease ends. 0 = a new lease with a TTL of 60 s.
  package var lease: Int64

  @inlinable
  package init(name: [UInt8] = [], lease: Int64 = 0) {
    self.name = name
    self.lease = lease
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: name = [UInt8](try reader.bytes(tag))
      case 2: lease = try reader.int64(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension LockRequest: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: name)
    size += ProtoWriter.size(field: lease)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, name)
    writer.field(2, lease)
  }
}

package struct LockResponse: Equatable, Sendable {
  /// The response header, which identifies the responding member and the store revision.
  package var header = ResponseHeader()
  /// The lock's key, which exists while the lock is held. Writes that require the lock compare its create revision.
  package var key: [UInt8] = []

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      case 2: key = [UInt8](try reader.bytes(tag))
      default: try reader.skip(tag)
      }
    }
  }
}

extension LockResponse: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: header)
    size += ProtoWriter.size(field: key)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
    writer.field(2, key)
  }
}

package struct UnlockRequest: Equatable, Sendable {
  /// The key that the Lock response returned.
  package var key: [UInt8]

  @inlinable
  package init(_ key: [UInt8] = []) {
    self.key = key
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: key = [UInt8](try reader.bytes(tag))
      default: try reader.skip(tag)
      }
    }
  }
}

extension UnlockRequest: ProtoEncodable {
  package var encodedSize: Int {
    ProtoWriter.size(field: key)
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, key)
  }
}

package struct CampaignRequest: Equatable, Sendable {
  package var name: [UInt8]
  /// The lease that holds the leadership. The leadership ends with the lease. 0 = a new lease with a TTL of 60 s.
  package var lease: Int64
  /// The value that the leader publishes.
  package var value: [UInt8]

  @inlinable
  package init(name: [UInt8] = [], lease: Int64 = 0, value: [UInt8] = []) {
    self.name = name
    self.lease = lease
    self.value = value
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: name = [UInt8](try reader.bytes(tag))
      case 2: lease = try reader.int64(tag)
      case 3: value = [UInt8](try reader.bytes(tag))
      default: try reader.skip(tag)
      }
    }
  }
}

extension CampaignRequest: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: name)
    size += ProtoWriter.size(field: lease)
    size += ProtoWriter.size(field: value)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, name)
    writer.field(2, lease)
    writer.field(3, value)
  }
}

package struct CampaignResponse: Equatable, Sendable {
  /// The response header, which identifies the responding member and the store revision.
  package var header = ResponseHeader()
  /// The leader key, which Proclaim and Resign require.
  package var leader = LeaderKey()

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      case 2: leader = try LeaderKey(reader.bytes(tag))
      default: try reader.skip(tag)
      }
    }
  }
}

extension CampaignResponse: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: header)
    size += ProtoWriter.size(field: leader)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
    writer.field(2, leader)
  }
}

/// Identifies a leadership.
package struct LeaderKey: Equatable, Sendable {
  /// The election's name.
  package var name: [UInt8]
  /// The leader's key. It exists as long as its owner is the leader.
  package var key: [UInt8]
  /// The key's create revision.
  package var revision: Int64
  /// The lease that the key is attached to. The leadership ends with the lease.
  package var lease: Int64

  @inlinable
  package init(name: [UInt8] = [], key: [UInt8] = [], revision: Int64 = 0, lease: Int64 = 0) {
    self.name = name
    self.key = key
    self.revision = revision
    self.lease = lease
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: name = [UInt8](try reader.bytes(tag))
      case 2: key = [UInt8](try reader.bytes(tag))
      case 3: revision = try reader.int64(tag)
      case 4: lease = try reader.int64(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension LeaderKey: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: name)
    size += ProtoWriter.size(field: key)
    size += ProtoWriter.size(field: revision)
    size += ProtoWriter.size(field: lease)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, name)
    writer.field(2, key)
    writer.field(3, revision)
    writer.field(4, lease)
  }
}

/// A ProclaimRequest. Also a ResignRequest, which has no value.
package struct LeaderKeyRequest: Equatable, Sendable {
  package var leader: LeaderKey?
  package var value: [UInt8]

  @inlinable
  package init(_ leader: LeaderKey? = nil, value: [UInt8] = []) {
    self.leader = leader
    self.value = value
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: leader = try LeaderKey(reader.bytes(tag))
      case 2: value = [UInt8](try reader.bytes(tag))
      default: try reader.skip(tag)
      }
    }
  }
}

extension LeaderKeyRequest: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: leader)
    size += ProtoWriter.size(field: value)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, leader)
    writer.field(2, value)
  }
}

package struct LeaderRequest: Equatable, Sendable {
  package var name: [UInt8]

  @inlinable
  package init(_ name: [UInt8] = []) {
    self.name = name
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: name = [UInt8](try reader.bytes(tag))
      default: try reader.skip(tag)
      }
    }
  }
}

extension LeaderRequest: ProtoEncodable {
  package var encodedSize: Int {
    ProtoWriter.size(field: name)
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, name)
  }
}

package struct LeaderResponse: Equatable, Sendable {
  /// The response header, which identifies the responding member and the store revision.
  package var header = ResponseHeader()
  /// The leader's key and its published value.
  package var kv = KeyValue()

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      case 2: kv = try KeyValue(reader.bytes(tag))
      default: try reader.skip(tag)
      }
    }
  }
}

extension LeaderResponse: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: header)
    size += ProtoWriter.size(field: kv)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
    writer.field(2, kv)
  }
}

/// An UnlockResponse, ProclaimResponse or ResignResponse. Without a header it is empty, like etcd's responses to
/// Defragment and MoveLeader.
package struct HeaderResponse: Equatable, Sendable {
  /// The response header, which identifies the responding member and the store revision.
  package var header: ResponseHeader?

  @inlinable
  package init(_ header: ResponseHeader? = nil) {
    self.header = header
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      default: try reader.skip(tag)
      }
    }
  }
}

extension HeaderResponse: ProtoEncodable {
  package var encodedSize: Int {
    ProtoWriter.size(field: header)
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
  }
}
