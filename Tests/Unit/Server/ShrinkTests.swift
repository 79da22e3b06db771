// Defragmentation requests: what they wait for, and the error when the file cannot shrink.
import Foundation
import NeedletailBackend
import NeedletailTransport
import NeedletailServer
import Testing

extension RunningNode {
  func defragment() throws -> ReplyAddress {
    let address = sink.address()
    try node.server.defragment(reply: address)
    return address
  }

  var fileBytes: UInt64 { node.database.sizes.fileBytes }
}

@Suite struct ShrinkTests {
  private static let done = NodeResponse(status: .ok, body: [])

  /// A store whose file is full of data that was just deleted.
  private func deleted(
    _ path: String, count: Int = 200, bytes: Int = 60_000, _ adjust: (inout NodeOptions) -> Void = { _ in }
  ) throws -> (RunningNode, revision: Int64) {
    let running = try RunningNode(path) {
      $0.scrub.rate_mib = 0
      adjust(&$0)
    }
    for i in 0..<count { _ = try running.propose(put: Bytes("k\(i)".utf8), Bytes(repeating: 7, count: bytes)) }
    return (running, try running.delete([0], [0]).header.revision)
  }

  /// The compaction responds before anything is removed. A defragmentation that follows still reclaims the space.
  @Test func defragmentationWaitsForACompactionInProgress() throws {
    let directory = try TemporaryDirectory()
    let (running, revision) = try deleted(directory.path, count: 4_000, bytes: 3_000) { $0.apply.removalRows = 16 }
    let full = running.fileBytes
    #expect(full > 12 << 20)
    #expect(try running.compact(revision).status == .ok)
    #expect(try running.sink.wait(for: running.defragment()) == Self.done)
    #expect(running.fileBytes <= 4 << 20 && running.node.database.sizes.liveBytes < 1 << 20)
    running.node.stop()
  }

  @Test func defragmentationWaitsForAPinnedReader() throws {
    let directory = try TemporaryDirectory()
    let (running, revision) = try deleted(directory.path)
    let reader = try running.node.server.makeReader()
    _ = reader.pin()
    #expect(try running.compact(revision, physical: true).status == .ok)
    let asked = try running.defragment()
    #expect(running.sink.wait(for: asked, seconds: 0.2) == nil)
    // Writes and checkpoints are not blocked.
    #expect(try running.tryPut([1], [1]).status == .ok && running.compact(revision + 1, physical: true).status == .ok)
    reader.unpin()
    reader.free()
    #expect(running.sink.wait(for: asked) == Self.done)
    #expect(running.fileBytes <= 4 << 20)
    running.node.stop()
  }

  /// The wait is bounded. The error then reports the blocking reader.
  @Test func defragmentationFailsWhenAReaderStaysPinnedTooLong() throws {
    let directory = try TemporaryDirectory()
    let (running, revision) = try deleted(directory.path) { $0.shrink.readers_ms = 20 }
    let reader = try running.node.server.makeReader()
    _ = reader.pin()
    #expect(try running.compact(revision, physical: true).status == .ok)
    let asked = try running.defragment()
    let response = try #require(running.sink.wait(for: asked))
    #expect(response.status == .failedPrecondition && response.text.contains("still reading"))
    reader.unpin()
    reader.free()
    #expect(try running.sink.wait(for: running.defragment()) == Self.done)
    #expect(running.fileBytes <= 4 << 20)
    running.node.stop()
    #expect(throws: StatusError.stopped) { _ = try running.defragment() }
    #expect(running.sink.duplicateCount == 0)
  }
}
