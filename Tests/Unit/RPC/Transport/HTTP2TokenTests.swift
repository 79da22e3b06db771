// The authentication token of a header block is stored with its stream, and never with another stream.
import NeedletailSystem
import TestSupport
import Testing

@testable import NeedletailTransport

@Suite struct HTTP2TokenTests {
  /// Adds the field to the dynamic table, so that a repeated header block needs one byte per field.
  private func kept(_ name: String, _ value: String) -> [UInt8] { [0x40] + literal(name, value).dropFirst() }

  /// The tokens of streams 1, 3, 5, …, one for each block.
  private func tokens(_ blocks: [[UInt8]], isAsked: Bool = true) throws -> [String] {
    let rig = try HTTP2Rig()
    rig.pool.pointee.keepsTokens = isAsked
    rig.receive(HTTP2Frame.preface + HTTP2Frame(kind: HTTP2Frame.Kind.settings).bytes)
    return try blocks.enumerated().map { number, block in
      let id = UInt32(2 * number + 1)
      rig.receive(HTTP2Frame(kind: HTTP2Frame.Kind.headers, flags: 4, stream: id, payload: block).bytes)
      return String(decoding: try #require(rig.session.stream(id)).pointee.token.bytes, as: UTF8.self)
    }
  }

  private var plain: [UInt8] {
    [0x83, 0x86] + kept(":path", HTTP2Rig.unary) + kept("content-type", "application/grpc")
  }

  @Test func eachStreamGetsOnlyTheAuthTokenOfItsOwnHeaders() throws {
    let first = plain + kept("token", "a.1")
    // The newest table entry has index 62.
    let again: [UInt8] = [0x83, 0x86, 0xc0, 0xbf, 0xbe]
    let without: [UInt8] = [0x83, 0x86, 0xc0, 0xbf]
    let other = without + literal("token", "b.2")
    let blocks = [first, again, without, again, without, other, without, again]
    #expect(try tokens(blocks) == ["a.1", "a.1", "", "a.1", "", "b.2", "", "a.1"])
    #expect(try tokens(blocks, isAsked: false) == [String](repeating: "", count: 8))
  }

  @Test func eachHTTP2RequestGetsItsOwnAuthTokenWhenHPACKHeaderBlocksRepeatAndAlternate() throws {
    let without: [UInt8] = [0x83, 0x86, 0xc1, 0xc0]
    let (a, b) = (without + [0xbf], without + [0xbe])
    let blocks = [plain + kept("token", "a") + kept("token", "b"), a, a, b, b, a, without, without]
    #expect(try tokens(blocks) == ["a", "a", "a", "b", "b", "a", "", ""])
  }

  @Test func theAuthTokenIsTakenFromTheTokenHeaderInPreferenceToTheAuthorizationHeader() throws {
    let (own, others) = (literal("token", "own"), literal("authorization", "other"))
    #expect(try tokens([plain + own + others, plain + others + own, plain + others]) == ["own", "own", "other"])
    #expect(try tokens([plain + own + literal("token", "second"), plain + others + others]) == ["own", "other"])
  }

  /// Trailers do not authenticate a call.
  @Test func anAuthTokenInHTTP2TrailersIsIgnored() throws {
    let rig = try HTTP2Rig()
    rig.pool.pointee.keepsTokens = true
    let frames = [
      HTTP2Frame(kind: HTTP2Frame.Kind.settings),
      HTTP2Frame(kind: HTTP2Frame.Kind.headers, flags: 4, stream: 1, payload: plain),
      HTTP2Frame(kind: HTTP2Frame.Kind.headers, flags: 5, stream: 1, payload: literal("token", "late")),
    ]
    rig.receive(HTTP2Frame.preface + frames.flatMap(\.bytes))
    let stream = try #require(rig.session.stream(1))
    #expect(stream.pointee.flags.contains(.clientEnded) && stream.pointee.token.isEmpty)
  }
}
