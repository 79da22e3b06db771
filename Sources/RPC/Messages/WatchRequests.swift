// The three requests of a Watch stream. The list of filters is decoded as two flags.

/// WatchCreateRequest, in place.
package struct WatchCreateView {
  package var key = UnsafeRawBufferPointer(start: nil, count: 0)
  package var rangeEnd = UnsafeRawBufferPointer(start: nil, count: 0)
  /// The first revision to report; 0 = the next one.
  package var startRevision: Int64 = 0
  package var progressNotify = false
  package var skipsPuts = false
  package var skipsDeletes = false
  package var prevKV = false
  /// Chosen by the client; 0 = the server chooses.
  package var watchID: Int64 = 0
  package var fragment = false

  package init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: key = try reader.bytes(tag)
      case 2: rangeEnd = try reader.bytes(tag)
      case 3: startRevision = try reader.int64(tag)
      case 4: progressNotify = try reader.bool(tag)
      case 5: try readFilters(tag, &reader)
      case 6: prevKV = try reader.bool(tag)
      case 7: watchID = try reader.int64(tag)
      case 8: fragment = try reader.bool(tag)
      default: try reader.skip(tag)
      }
    }
  }

  /// Accepts both the packed and the unpacked encoding. Unknown filters are skipped.
  private mutating func readFilters(_ tag: ProtoTag, _ reader: inout ProtoReader) throws(ProtoError) {
    guard tag.wireType == .bytes else { return addFilter(try reader.uint64(tag)) }
    var packed = ProtoReader(try reader.bytes(tag))
    while packed.remaining > 0 { addFilter(try packed.varint()) }
  }

  private mutating func addFilter(_ number: UInt64) {
    if number == 0 { skipsPuts = true }
    if number == 1 { skipsDeletes = true }
  }
}

extension WatchCreateView: ProtoEncodable {
  private var filterCount: Int { (skipsPuts ? 1 : 0) + (skipsDeletes ? 1 : 0) }

  package var encodedSize: Int {
    ProtoWriter.size(bytes: key.count) + ProtoWriter.size(bytes: rangeEnd.count)
      + ProtoWriter.size(field: startRevision) + ProtoWriter.size(field: progressNotify)
      + ProtoWriter.size(bytes: filterCount) + ProtoWriter.size(field: prevKV) + ProtoWriter.size(field: watchID)
      + ProtoWriter.size(field: fragment)
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, key)
    writer.field(2, rangeEnd)
    writer.field(3, startRevision)
    writer.field(4, progressNotify)
    if filterCount > 0 {
      writer.open(5, count: filterCount)
      if skipsPuts { writer.varint(0) }
      if skipsDeletes { writer.varint(1) }
    }
    writer.field(6, prevKV)
    writer.field(7, watchID)
    writer.field(8, fragment)
  }
}

/// WatchRequest, in place.
package enum WatchRequestView {
  case create(WatchCreateView)
  case cancel(watchID: Int64)
  case progress
  /// An empty request, which etcd ignores.
  case none

  package init(_ body: UnsafeRawBufferPointer) throws(ProtoError) {
    self = .none
    var reader = ProtoReader(body)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: self = .create(try WatchCreateView(reader.bytes(tag)))
      case 2: self = .cancel(watchID: try WatchCancelRequest(reader.bytes(tag)).watchID)
      case 3:
        try ProtoReader.check(reader.bytes(tag))
        self = .progress
      default: try reader.skip(tag)
      }
    }
  }
}

extension WatchRequestView: ProtoEncodable {
  package var encodedSize: Int {
    switch self {
    case .create(let create): ProtoWriter.size(field: create)
    case .cancel(let watchID): ProtoWriter.size(field: WatchCancelRequest(watchID))
    case .progress: ProtoWriter.size(delimited: 0)
    case .none: 0
    }
  }

  package func encode(to writer: inout ProtoWriter) {
    switch self {
    case .create(let create): writer.field(1, create)
    case .cancel(let watchID): writer.field(2, WatchCancelRequest(watchID))
    case .progress: writer.open(3, count: 0)
    case .none: break
    }
  }
}

extension ProtoReader {
  /// Throws if the bytes are not a well-formed message.
  static func check(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() { try reader.skip(tag) }
  }
}

extension WatchResponse {
  /// Whether this is a progress notification: all events up to the header's revision have been sent.
  public var isProgress: Bool {
    events.isEmpty && !created && !canceled && compactRevision == 0 && header.revision != 0
  }
}
