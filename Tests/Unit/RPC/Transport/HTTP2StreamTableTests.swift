// The distribution of a session's streams over the buckets of its hash table.
import Testing

@testable import NeedletailTransport

struct HTTP2StreamTableTests {
  private func longestChain(of ids: [UInt32], secret: UInt64) -> Int {
    var table = HTTP2StreamTable(secret: secret)
    let streams = HTTP2StreamPointer.allocate(capacity: ids.count)
    defer {
      table.free()
      streams.deallocate()
    }
    for (index, id) in ids.enumerated() {
      (streams + index).initialize(to: HTTP2Stream(id: id))
      table.add(streams + index)
    }
    #expect(ids.indices.allSatisfy { table.find(ids[$0]) == streams + $0 })
    return ids.indices.reduce(0) { max($0, Array(sequence(first: streams + $1) { $0.pointee.sameBucket }).count) }
  }

  /// A multiplicative hash is worst if its factor is close to a simple fraction of 2⁶⁴.
  @Test(arguments: [1, .max, .max / 2, .max / 3, .max / 5] as [UInt64])
  func atMostTwoConsecutiveStreamsShareABucketWithAnySecret(secret: UInt64) {
    for count: UInt32 in [20, 256] {
      #expect(longestChain(of: (0..<count).map { 1_000_041 + 2 * $0 }, secret: secret) <= 2)
    }
  }

  @Test func theSecretSpreadsStreamIDsWithEqualLowBits() {
    let ids = (0..<256).map { UInt32($0) << 9 | 1 }
    #expect(longestChain(of: ids, secret: 0x9E37_79B9_7F4A_7C15) <= 2)
  }
}
