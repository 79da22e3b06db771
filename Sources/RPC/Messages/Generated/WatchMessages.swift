// Written by `make generate` from proto/: a change belongs there.

package struct WatchCancelRequest: Equatable, Sendable {
  package var watchID: Int64

  @inlinable
  package init(_ watchID: Int64 = 0) {
    self.watchID = watchID
  }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    self.init()
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: watchID = try reader.int64(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

extension WatchCancelRequest: ProtoEncodable {
  package var encodedSize: Int {
    ProtoWriter.size(field: watchID)
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, watchID)
  }
}

/// A change to a single key.
public struct WatchEvent: Equatable, Sendable {
  /// Whether the key was put or deleted.
  public var kind = Kind.put
  /// The key-value pair after the change. For a deletion, it contains only the key and the revision of the deletion.
  public var kv = KeyValue()
  /// The key-value pair before the change. It is set only if the watch requested it, the key existed, and the previous
  /// revision has not been compacted.
  public var prevKV: KeyValue?

  /// Creates an empty event.
  public init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: kind = Kind(rawValue: try reader.enumeration(tag)) ?? .put
      case 2: kv = try KeyValue(reader.bytes(tag))
      case 3: prevKV = try KeyValue(reader.bytes(tag))
      default: try reader.skip(tag)
      }
    }
  }
}

extension WatchEvent: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: kind.rawValue)
    size += ProtoWriter.size(field: kv)
    size += ProtoWriter.size(field: prevKV)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, kind.rawValue)
    writer.field(2, kv)
    writer.field(3, prevKV)
  }
}

extension WatchEvent {
  /// The type of a watch event: a put or a deletion.
  public enum Kind: Int32, Sendable {
    case put = 0
    case delete = 1
  }
}

/// A response on a watch stream. It delivers events, or reports the creation, cancellation or progress of a watch.
public struct WatchResponse: Equatable, Sendable {
  /// The response header. All matching events up to its revision have been sent, including those in this response.
  public var header = ResponseHeader()
  /// The ID of the watch that the response belongs to. The ID is unique within its stream.
  public var watchID: Int64 = 0
  /// Whether this is the response to a request to create a watch. Such a response contains no events.
  public var created = false
  /// Whether the server has canceled the watch. `cancelReason` contains the reason, if there is one.
  public var canceled = false
  /// The oldest available revision if the watch cannot continue because its revision has been compacted; otherwise 0.
  public var compactRevision: Int64 = 0
  /// The reason that the server canceled the watch. It is empty if the watch has not been canceled.
  public var cancelReason = ""
  /// Whether this is a fragment of a larger response and more fragments follow.
  public var fragment = false
  /// The events, oldest first. All events of a revision are delivered in a single response or in its fragments.
  public var events: [WatchEvent] = []

  /// Creates an empty response.
  public init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      case 2: watchID = try reader.int64(tag)
      case 3: created = try reader.bool(tag)
      case 4: canceled = try reader.bool(tag)
      case 5: compactRevision = try reader.int64(tag)
      case 6: cancelReason = try reader.string(tag)
      case 7: fragment = try reader.bool(tag)
      case 11: events.append(try WatchEvent(reader.bytes(tag)))
      default: try reader.skip(tag)
      }
    }
  }
}

extension WatchResponse: ProtoEncodable {
  package var encodedSize: Int {
    var size = ProtoWriter.size(field: header)
    size += ProtoWriter.size(field: watchID)
    size += ProtoWriter.size(field: created)
    size += ProtoWriter.size(field: canceled)
    size += ProtoWriter.size(field: compactRevision)
    size += ProtoWriter.size(field: cancelReason)
    size += ProtoWriter.size(field: fragment)
    size += ProtoWriter.size(field: events)
    return size
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
    writer.field(2, watchID)
    writer.field(3, created)
    writer.field(4, canceled)
    writer.field(5, compactRevision)
    writer.field(6, cancelReason)
    writer.field(7, fragment)
    writer.field(11, events)
  }
}
