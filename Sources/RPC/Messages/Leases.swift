// The response to Lease.Leases. Its list of single-field messages is flattened to IDs.

/// The response to a request that lists all leases.
public struct LeaseListResponse: Equatable, Sendable {
  /// The responding member, and the store's revision at the time of the response.
  public var header = ResponseHeader()
  /// The lease IDs, in order of expiry.
  public var ids: [Int64] = []

  /// Creates an empty response.
  public init() {}

  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1: header = try ResponseHeader(reader.bytes(tag))
      case 2: ids.append(try LeaseRequest(reader.bytes(tag)).id)
      default: try reader.skip(tag)
      }
    }
  }
}

extension LeaseListResponse: ProtoEncodable {
  package var encodedSize: Int {
    ids.reduce(ProtoWriter.size(field: header)) { $0 + ProtoWriter.size(field: LeaseRequest($1)) }
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
    for id in ids { writer.field(2, LeaseRequest(id)) }
  }
}
