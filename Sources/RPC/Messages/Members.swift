// One response type for all RPCs of the Cluster service, whose responses are nearly identical.

/// The response to a membership request.
public struct MemberResponse: Equatable, Sendable {
  /// The responding member. As in etcd, the header has no store revision.
  public var header = ResponseHeader()
  /// The new member, if the request added one.
  public var added: Member?
  /// All members, including a newly added one.
  public var members: [Member] = []

  /// Creates an empty response.
  public init() {}

  /// MemberAddResponse has the new member before the list. The other responses have only the list.
  package init(_ message: UnsafeRawBufferPointer, isAdd: Bool = false) throws(ProtoError) {
    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {
      switch (tag.field, isAdd) {
      case (1, _): header = try ResponseHeader(reader.bytes(tag))
      case (2, true): added = try Member(reader.bytes(tag))
      case (2, false), (3, true): members.append(try Member(reader.bytes(tag)))
      default: try reader.skip(tag)
      }
    }
  }
}

extension MemberResponse: ProtoEncodable {
  package var encodedSize: Int {
    ProtoWriter.size(field: header) + ProtoWriter.size(field: added) + ProtoWriter.size(field: members)
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, header)
    writer.field(2, added)
    writer.field(added == nil ? 2 : 3, members)
  }
}
