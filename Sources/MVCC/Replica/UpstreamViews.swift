// The parts of an upstream's responses that a replica stores, decoded in place.
import NeedletailMessages

/// etcd's KeyValue.
package struct UpstreamPair {
  package private(set) var key = UnsafeRawBufferPointer(start: nil, count: 0)
  private(set) var fields = RecordFields(
    createRevision: 0, modRevision: 0, version: 0, value: UnsafeRawBufferPointer(start: nil, count: 0), lease: 0)

  init() {}

  init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: key = try reader.bytes(tag)
      case 2: fields.createRevision = try reader.uint64(tag)
      case 3: fields.modRevision = try reader.uint64(tag)
      case 4: fields.version = try reader.uint64(tag)
      case 5: fields.value = try reader.bytes(tag)
      case 6: fields.lease = try reader.uint64(tag)
      default: try reader.skip(tag)
      }
    }
  }
}

/// etcd's Event.
package struct UpstreamEvent {
  package private(set) var isDelete = false
  private(set) var pair = UpstreamPair()
  package var revision: UInt64 { pair.fields.modRevision }

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: isDelete = try reader.bool(tag)
      case 2: pair = try UpstreamPair(reader.bytes(tag))
      default: try reader.skip(tag)
      }
    }
  }

  /// Servers may encode the same event differently.
  package func isSame(as other: UpstreamEvent) -> Bool {
    isDelete == other.isDelete && pair.key.elementsEqual(other.pair.key)
      && (isDelete || pair.fields.equals(other.pair.fields))
  }

  /// Appends an event's message to a list, in the encoding of a WatchResponse.
  package static func append(_ message: UnsafeRawBufferPointer, to list: inout [UInt8]) {
    withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 16) { room in
      guard let start = UnsafeMutableRawPointer(room.baseAddress) else { return }
      var writer = ProtoWriter(start)
      writer.open(field, count: message.count)
      list += room[..<(writer.cursor - start)]
    }
    list += message
  }

  /// Visits the events of a WatchResponse, or of a list that `append` has built.
  package static func forEach(
    in response: UnsafeRawBufferPointer, _ body: (UpstreamEvent, _ message: UnsafeRawBufferPointer) throws -> Void
  ) throws {
    try response.forEachField(field) { try body(try UpstreamEvent($0), $0) }
  }

  private static var field: Int { 11 }
}

extension UpstreamPair {
  /// Visits the key-value pairs of a RangeResponse.
  package static func forEach(in response: UnsafeRawBufferPointer, _ body: (UpstreamPair) throws -> Void) throws {
    try response.forEachField(2) { try body(try UpstreamPair($0)) }
  }
}

extension UnsafeRawBufferPointer {
  fileprivate func forEachField(_ number: Int, _ body: (UnsafeRawBufferPointer) throws -> Void) throws {
    var reader = ProtoReader(self)
    while let tag = try reader.nextTag() {
      if tag.field == number { try body(try reader.bytes(tag)) } else { try reader.skip(tag) }
    }
  }
}
