// Written by `make generate` from proto/: a change belongs there.

package struct MemberListRequest: Equatable, Sendable {
  /// Return the latest member list, with a linearizable read.
  package var linearizable: Bool

  @inlinable
  package init(linearizable: Bool = false) {
    self.linearizable = linearizable
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: linearizable = try reader.bool(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension MemberListRequest: ProtoEncodable {
  package var encodedSize: Int {
    ProtoWriter.size(field: linearizable)
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, linearizable)
  }
}

package struct MemberAddRequest: Equatable, Sendable {
  package var peerURLs: [String] = []
  package var isLearner = false

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: peerURLs.append(try reader.string(tag))
      case 2: isLearner = try reader.bool(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension MemberAddRequest: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: peerURLs)
    size += ProtoWriter.size(field: isLearner)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, peerURLs)
    writer.field(2, isLearner)
  }
}

/// A MemberUpdateRequest. Also a MemberRemoveRequest, MemberPromoteRequest or MoveLeaderRequest, which has only an ID.
package struct MemberUpdateRequest: Equatable, Sendable {
  package var id: UInt64
  package var peerURLs: [String]

  @inlinable
  package init(id: UInt64 = 0, peerURLs: [String] = []) {
    self.id = id
    self.peerURLs = peerURLs
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: id = try reader.uint64(tag)
      case 2: peerURLs.append(try reader.string(tag))
      default: try reader.skip(tag)
      }
    }
  }
}

extension MemberUpdateRequest: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: id)
    size += ProtoWriter.size(field: peerURLs)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, id)
    writer.field(2, peerURLs)
  }
}

/// A member of a cluster.
public struct Member: Equatable, Sendable {
  /// The ID of the member, unique within its cluster.
  public var id: UInt64 = 0
  /// The name of the member. It is empty if the member has not started yet.
  public var name = ""
  /// The URLs that other members use to connect to this member.
  public var peerURLs: [String] = []
  /// The URLs that clients use to connect to this member.
  public var clientURLs: [String] = []
  /// Whether the member is a learner (a non-voting member).
  public var isLearner = false

  /// Creates a member with no ID, name or URLs.
  public init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: id = try reader.uint64(tag)
      case 2: name = try reader.string(tag)
      case 3: peerURLs.append(try reader.string(tag))
      case 4: clientURLs.append(try reader.string(tag))
      case 5: isLearner = try reader.bool(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension Member: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: id)
    size += ProtoWriter.size(field: name)
    size += ProtoWriter.size(field: peerURLs)
    size += ProtoWriter.size(field: clientURLs)
    size += ProtoWriter.size(field: isLearner)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, id)
    writer.field(2, name)
    writer.field(3, peerURLs)
    writer.field(4, clientURLs)
    writer.field(5, isLearner)
  }
}
