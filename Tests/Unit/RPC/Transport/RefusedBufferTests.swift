// Buffers whose allocation fails. Earlier bytes stay, later bytes are discarded, and truncating makes the buffer usable
// again.
import NeedletailTransport
import Testing

@Suite(.serialized) struct RefusedBufferTests {
  private func rejecting<R>(beyond limit: Int, _ body: () throws -> R) rethrows -> R {
    OutBuffer.allocationLimit.store(limit, ordering: .relaxed)
    defer { OutBuffer.allocationLimit.store(.max, ordering: .relaxed) }
    return try body()
  }

  private func contents(_ buffer: OutBuffer) -> [UInt8] { Array(buffer.bytes) }

  @Test func aBufferKeepsItsEarlierBytesWhenItFailsToGrow() {
    rejecting(beyond: 1 << 10) {
      var buffer = OutBuffer.fallible
      defer { buffer.free() }
      let first = [UInt8](repeating: 7, count: 1_000)
      first.withUnsafeBytes { buffer.append($0) }
      #expect(!buffer.isRejected)
      [UInt8](repeating: 8, count: 100).withUnsafeBytes { buffer.append($0) }
      #expect(buffer.isRejected && buffer.count == 1_100 && buffer.start == nil && buffer.bytes.isEmpty)
      // Every kind of write still increases the count.
      buffer.append(byte: 1)
      buffer.append("text")
      _ = buffer.reserve(1 << 20)
      buffer.reserve(8).storeBytes(of: 9, as: UInt64.self)
      buffer.advance(8)
      #expect(buffer.isRejected && buffer.count == 1_113)
      [UInt8](repeating: 8, count: 40 << 20).withUnsafeBytes { buffer.append($0) }
      #expect(buffer.count == 1_113 + 40 << 20)
      // Not far enough, then far enough.
      buffer.truncate(to: 1_050)
      #expect(buffer.isRejected && buffer.count == 1_050)
      buffer.truncate(to: 1_000)
      #expect(!buffer.isRejected && contents(buffer) == first)
      // A little fits where twice as much does not.
      buffer.append(byte: 5)
      #expect(!buffer.isRejected && contents(buffer) == first + [5])
    }
  }

  /// More than 4 GiB, counted and never written.
  @Test func anOutgoingFrameTooLongForIts32BitLengthFieldIsRemovedFromTheOutputBuffer() {
    rejecting(beyond: 1 << 10) {
      var buffer = OutBuffer.fallible
      defer { buffer.free() }
      buffer.append("before")
      let at = buffer.openFrame()
      [UInt8](repeating: 8, count: 1 << 10).withUnsafeBytes { bytes in
        buffer.append(bytes)
        #expect(buffer.isRejected)
        if let start = bytes.baseAddress { buffer.append(start, Int(UInt32.max) - 1 << 10 + 1) }
      }
      #expect(buffer.count - at == Int(UInt32.max) + 1 + FrameHeader.byteCount)
      let isFrame = buffer.closeFrame(at: at, rawMethod: 1, flags: 0, stream: 1, status: 0)
      #expect(!isFrame)
      #expect(!buffer.isRejected && contents(buffer) == Array("before".utf8))
    }
  }

  @Test func aBufferIsReusableAfterItsFirstAllocationFails() {
    rejecting(beyond: 100) {
      var buffer = OutBuffer.fallible
      [UInt8](repeating: 8, count: 101).withUnsafeBytes { buffer.append($0) }
      #expect(buffer.isRejected && buffer.count == 101)
      buffer.removeFirst(50)
      #expect(buffer.isRejected && buffer.count == 51)
      buffer.removeAll()
      #expect(!buffer.isRejected && buffer.isEmpty && buffer.capacity == 0)
      buffer.append(byte: 3)
      #expect(contents(buffer) == [3])
      [UInt8](repeating: 8, count: 101).withUnsafeBytes { buffer.append($0) }
      #expect(buffer.isRejected)
      // The buffer is freed like any other, and stays fallible.
      buffer.free()
      [UInt8](repeating: 8, count: 101).withUnsafeBytes { buffer.append($0) }
      #expect(buffer.isRejected)
      buffer.free()
    }
  }

  @Test func simulatedAllocationFailuresDoNotAffectABufferThatHasNotOptedInToThem() {
    rejecting(beyond: 100) {
      var buffer = OutBuffer()
      defer { buffer.free() }
      [UInt8](repeating: 8, count: 10_000).withUnsafeBytes { buffer.append($0) }
      #expect(!buffer.isRejected && buffer.count == 10_000)
    }
  }

  /// For any sizes of appends and any number of calls to `cut`, each frame boundary has space for a header and no byte
  /// is lost.
  @Test(arguments: [UInt64(1), 2, 3, 4]) func splittingAnOutputBufferIntoFramesLeavesRoomForEachHeaderAndLosesNoBytes(
    _ seed: UInt64
  ) {
    var state = seed
    func random(_ count: Int) -> Int {
      state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
      return Int(state >> 33) % count
    }
    for round in 0..<60 {
      var buffer = OutBuffer()
      defer { buffer.free() }
      for _ in 0..<random(30) { buffer.append(byte: 1) }
      let at = buffer.count
      for _ in 0..<FrameCuts.headSize { buffer.append(byte: 0xee) }
      var cuts = FrameCuts(start: buffer.count)
      var expected: [UInt8] = []
      for _ in 0..<random(40) {
        let piece = [UInt8](count: random(round % 3 == 0 ? 60_000 : 900)) { expected.count &+ $0 &* 7 }
        piece.withUnsafeBytes { buffer.append($0) }
        expected += piece
        if round % 2 == 0 { cuts.cut(&buffer) }
      }
      cuts.cut(&buffer)
      let all = Array(buffer.bytes)
      let heads = FrameCuts.headBytes(in: all.count - at)
      #expect(all.count - at - heads == expected.count)
      var found: [UInt8] = []
      var from = at
      while from < all.count {
        let end = min(from + FrameCuts.headSize + FrameCuts.frameSize, all.count)
        found += all[(from + FrameCuts.headSize)..<end]
        from = end
      }
      #expect(found == expected, "seed \(seed), round \(round)")
    }
  }

  /// `written` bytes are in the buffer already, and may have passed the place of a header without a cut.
  @Test(arguments: [0, 1, 16_383, 16_384, 16_385, 40_000])
  func aPayloadSplitsIntoTheSameHTTP2FramesDuringWritingAsAfterwards(_ written: Int) {
    let period = FrameCuts.headSize + FrameCuts.frameSize
    func framed(_ count: Int, isAround: Bool) -> (bytes: [UInt8], next: Int) {
      var buffer = OutBuffer()
      defer { buffer.free() }
      for _ in 0..<FrameCuts.headSize { buffer.append(byte: 0) }
      var cuts = FrameCuts(start: buffer.count)
      for _ in 0..<written { buffer.append(byte: 0xee) }
      let value = (0..<count).map { UInt8($0 % 251) }
      value.withUnsafeBytes { (bytes: UnsafeRawBufferPointer) in
        if isAround { cuts.append(bytes, to: &buffer) } else { buffer.append(bytes) }
      }
      cuts.cut(&buffer)
      var bytes = contents(buffer)
      // The space for a header holds stale bytes.
      for at in bytes.indices where at % period < FrameCuts.headSize { bytes[at] = 0 }
      return (bytes, cuts.next)
    }
    for count in [0, 1, 2, 16_383, 16_384, 16_385, 32_767, 32_768, 32_769, 100_000] {
      let around = framed(count, isAround: true)
      let afterwards = framed(count, isAround: false)
      let isEqual = around.bytes == afterwards.bytes
      #expect(isEqual, "\(count) bytes")
      #expect(around.next == afterwards.next, "\(count) bytes")
    }
  }

  @Test func removingBytesFromAnOutputBufferShiftsTheFollowingBytesDown() {
    var buffer = OutBuffer.fallible
    defer { buffer.free() }
    buffer.append("abcdef")
    buffer.remove(2, at: 1)
    #expect(contents(buffer) == Array("adef".utf8))
    buffer.remove(0, at: 4)
    buffer.remove(4, at: 0)
    #expect(buffer.isEmpty)
  }
}
