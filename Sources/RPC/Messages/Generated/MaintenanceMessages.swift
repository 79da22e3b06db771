// Written by `make generate` from proto/: a change belongs there.

/// The status of a cluster's downgrade to an older version.
public struct DowngradeInfo: Equatable, Sendable {
  /// Whether a downgrade is in progress.
  public var enabled = false
  /// The version that the cluster is being downgraded to.
  public var targetVersion = ""

  /// Creates a value that indicates that no downgrade is in progress.
  public init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: enabled = try reader.bool(tag)
      case 2: targetVersion = try reader.string(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension DowngradeInfo: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: enabled)
    size += ProtoWriter.size(field: targetVersion)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, enabled)
    writer.field(2, targetVersion)
  }
}

/// The response to a Maintenance.Status request.
public struct StatusResponse: Equatable, Sendable {
  /// The response header, which identifies the responding member and the store revision.
  public var header = ResponseHeader()
  /// The server's version.
  public var version = ""
  /// The size of the database file, in bytes.
  public var dbSize: Int64 = 0
  /// The member ID of the current leader, or 0 if the member knows of no leader.
  public var leader: UInt64 = 0
  /// The index of the last Raft log entry that the member knows to be committed.
  public var raftIndex: UInt64 = 0
  /// The member's current Raft term.
  public var raftTerm: UInt64 = 0
  /// The index of the last Raft log entry that the member has applied to its store.
  public var raftAppliedIndex: UInt64 = 0
  /// Descriptions of the member's health problems, such as an active alarm or a missing leader.
  public var errors: [String] = []
  /// The number of bytes of the database that are in use.
  public var dbSizeInUse: Int64 = 0
  /// Whether the member is a learner (a non-voting member).
  public var isLearner = false
  /// The storage version, a field introduced in etcd 3.6. Needletail reports its cluster version here.
  public var storageVersion = ""
  /// The database size quota in bytes, or 0 if there is no quota.
  public var dbSizeQuota: Int64 = 0
  /// The downgrade status of the cluster.
  public var downgradeInfo = DowngradeInfo()

  /// Creates an empty response.
  public init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      case 2: version = try reader.string(tag)
      case 3: dbSize = try reader.int64(tag)
      case 4: leader = try reader.uint64(tag)
      case 5: raftIndex = try reader.uint64(tag)
      case 6: raftTerm = try reader.uint64(tag)
      case 7: raftAppliedIndex = try reader.uint64(tag)
      case 8: errors.append(try reader.string(tag))
      case 9: dbSizeInUse = try reader.int64(tag)
      case 10: isLearner = try reader.bool(tag)
      case 11: storageVersion = try reader.string(tag)
      case 12: dbSizeQuota = try reader.int64(tag)
      case 13: downgradeInfo = try DowngradeInfo(reader.bytes(tag))
      default: try reader.skip(tag)
      }
    }
  }
}

extension StatusResponse: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: header)
    size += ProtoWriter.size(field: version)
    size += ProtoWriter.size(field: dbSize)
    size += ProtoWriter.size(field: leader)
    size += ProtoWriter.size(field: raftIndex)
    size += ProtoWriter.size(field: raftTerm)
    size += ProtoWriter.size(field: raftAppliedIndex)
    size += ProtoWriter.size(field: errors)
    size += ProtoWriter.size(field: dbSizeInUse)
    size += ProtoWriter.size(field: isLearner)
    size += ProtoWriter.size(field: storageVersion)
    size += ProtoWriter.size(field: dbSizeQuota)
    size += ProtoWriter.size(field: downgradeInfo)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
    writer.field(2, version)
    writer.field(3, dbSize)
    writer.field(4, leader)
    writer.field(5, raftIndex)
    writer.field(6, raftTerm)
    writer.field(7, raftAppliedIndex)
    writer.field(8, errors)
    writer.field(9, dbSizeInUse)
    writer.field(10, isLearner)
    writer.field(11, storageVersion)
    writer.field(12, dbSizeQuota)
    writer.field(13, downgradeInfo)
  }
}

/// An alarm and the member that it was raised for.
public struct AlarmMember: Equatable, Sendable {
  /// The ID of the member that the alarm was raised for.
  public var memberID: UInt64
  /// The alarm type, as numbered by etcd: 0 for none, 1 for NOSPACE, 2 for CORRUPT. Listing with 0 returns all types.
  public var alarm: Int32

  /// Creates an alarm of the given type for the given member.
  @inlinable
  public init(memberID: UInt64 = 0, alarm: Int32 = 0) {
    self.memberID = memberID
    self.alarm = alarm
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: memberID = try reader.uint64(tag)
      case 2: alarm = try reader.enumeration(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension AlarmMember: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: memberID)
    size += ProtoWriter.size(field: alarm)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, memberID)
    writer.field(2, alarm)
  }
}

package struct AlarmRequest: Equatable, Sendable {
  package var rawAction: Int32 = 0
  package var memberID: UInt64 = 0
  /// The alarm type. In a GET request, NONE selects all types.
  package var alarm: Int32 = 0

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: rawAction = try reader.enumeration(tag)
      case 2: memberID = try reader.uint64(tag)
      case 3: alarm = try reader.enumeration(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension AlarmRequest: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: rawAction)
    size += ProtoWriter.size(field: memberID)
    size += ProtoWriter.size(field: alarm)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, rawAction)
    writer.field(2, memberID)
    writer.field(3, alarm)
  }
}

extension AlarmRequest {
  package enum Action: Int32, Sendable {
    case get = 0
    case activate = 1
    case deactivate = 2
  }
}

/// The response to a Maintenance.Alarm request.
public struct AlarmResponse: Equatable, Sendable {
  /// The response header, which identifies the responding member and the store revision.
  public var header = ResponseHeader()
  /// The active alarms for a list request; otherwise, the alarm that the request raised or disarmed.
  public var alarms: [AlarmMember] = []

  /// Creates an empty response.
  public init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      case 2: alarms.append(try AlarmMember(reader.bytes(tag)))
      default: try reader.skip(tag)
      }
    }
  }
}

extension AlarmResponse: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: header)
    size += ProtoWriter.size(field: alarms)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
    writer.field(2, alarms)
  }
}

package struct DowngradeRequest: Equatable, Sendable {
  package var action: Int32 = 0
  /// The target version.
  package var version = ""

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: action = try reader.enumeration(tag)
      case 2: version = try reader.string(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension DowngradeRequest: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: action)
    size += ProtoWriter.size(field: version)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, action)
    writer.field(2, version)
  }
}

package struct HashKVRequest: Equatable, Sendable {
  /// The revision to hash at; 0 = the latest.
  package var revision: Int64

  @inlinable
  package init(_ revision: Int64 = 0) {
    self.revision = revision
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: revision = try reader.int64(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension HashKVRequest: ProtoEncodable {
  package var encodedSize: Int {
    ProtoWriter.size(field: revision)
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, revision)
  }
}

/// The response to a Maintenance.HashKV or Maintenance.Hash request. Hash returns only `header` and `hash`.
public struct HashResponse: Equatable, Sendable {
  /// The response header, which identifies the responding member and the store revision.
  public var header = ResponseHeader()
  /// The CRC-32C checksum of the keys, values and their history.
  public var hash: UInt32 = 0
  /// The store's compaction revision, or -1 if it was never compacted. Hashes of two members are comparable only if
  /// both this revision and `hashRevision` are equal.
  public var compactRevision: Int64 = 0
  /// The latest revision included in the hash.
  public var hashRevision: Int64 = 0

  /// Creates an empty response.
  public init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      case 2: hash = try reader.uint32(tag)
      case 3: compactRevision = try reader.int64(tag)
      case 4: hashRevision = try reader.int64(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension HashResponse: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: header)
    size += ProtoWriter.size(field: hash)
    size += ProtoWriter.size(field: compactRevision)
    size += ProtoWriter.size(field: hashRevision)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
    writer.field(2, hash)
    writer.field(3, compactRevision)
    writer.field(4, hashRevision)
  }
}
