// Truncated and random input gives a typed error or a message. It never traps or reads beyond the end.

import NeedletailTransport
import Testing

/// Reads the bytes as every message there is.
private func readAsEverything(_ bytes: UnsafeRawBufferPointer) -> Int {
  var accepted = 0
  func attempt(_ body: () throws(ProtoError) -> Void) {
    if (try? body()) != nil { accepted += 1 }
  }
  attempt { () throws(ProtoError) in
    let view = try RangeRequestView(bytes)
    expectInside(view.key, bytes)
    expectInside(view.rangeEnd, bytes)
  }
  attempt { () throws(ProtoError) in
    let view = try PutRequestView(bytes)
    expectInside(view.key, bytes)
    expectInside(view.value, bytes)
  }
  attempt { () throws(ProtoError) in
    let view = try DeleteRangeRequestView(bytes)
    expectInside(view.key, bytes)
    expectInside(view.rangeEnd, bytes)
  }
  attempt { () throws(ProtoError) in _ = try RangeResponse(bytes) }
  attempt { () throws(ProtoError) in _ = try PutResponse(bytes) }
  attempt { () throws(ProtoError) in _ = try DeleteRangeResponse(bytes) }
  attempt { () throws(ProtoError) in _ = try StatusResponse(bytes) }
  attempt { () throws(ProtoError) in _ = try Hello(bytes) }
  return accepted
}

private func expectInside(_ part: UnsafeRawBufferPointer, _ whole: UnsafeRawBufferPointer) {
  guard let start = part.baseAddress, part.count > 0, let wholeStart = whole.baseAddress else { return }
  #expect(start >= wholeStart && start + part.count <= wholeStart + whole.count)
}

private func randomBytes(_ count: Int, _ generator: inout SeededGenerator) -> [UInt8] {
  (0..<count).map { _ in UInt8.random(in: .min ... .max, using: &generator) }
}

/// `sampleMessages` has these kinds, the first three in turn.
private func readSample(_ kind: Int, _ bytes: UnsafeRawBufferPointer) throws(ProtoError) {
  switch kind {
  case 0: _ = try RangeRequestView(bytes)
  case 1: _ = try PutRequestView(bytes)
  case 2: _ = try DeleteRangeRequestView(bytes)
  case 3: _ = try RangeResponse(bytes)
  default: _ = try StatusResponse(bytes)
  }
}

private func randomInt64(_ generator: inout SeededGenerator) -> Int64 {
  let bits = Int.random(in: 0...64, using: &generator)
  let value = generator.next()
  return Int64(bitPattern: bits == 0 ? 0 : value >> UInt64(64 - bits))
}

@Suite struct FuzzTests {
  private static func sampleMessages(_ generator: inout SeededGenerator) -> [[UInt8]] {
    let key = randomBytes(Int.random(in: 0...200, using: &generator), &generator)
    let end = randomBytes(Int.random(in: 0...20, using: &generator), &generator)
    var messages: [[UInt8]] = []
    key.withUnsafeBytes { key in
      end.withUnsafeBytes { end in
        var range = RangeRequestView()
        range.key = key
        range.rangeEnd = end
        range.limit = randomInt64(&generator)
        range.revision = randomInt64(&generator)
        range.rawSortOrder = Int32.random(in: 0...2, using: &generator)
        range.rawSortTarget = Int32.random(in: 0...4, using: &generator)
        range.keysOnly = Bool.random(using: &generator)
        range.maxCreateRevision = randomInt64(&generator)
        messages.append(range.encoded())
        var put = PutRequestView()
        put.key = key
        put.value = end
        put.lease = randomInt64(&generator)
        messages.append(put.encoded())
        var delete = DeleteRangeRequestView()
        delete.key = key
        delete.prevKV = true
        messages.append(delete.encoded())
      }
    }
    var response = RangeResponse()
    response.header.revision = randomInt64(&generator)
    response.kvs = (0..<3).map { _ in
      KeyValue(key: key, value: end, createRevision: randomInt64(&generator), lease: randomInt64(&generator))
    }
    response.count = 3
    messages.append(response.encoded())
    var status = StatusResponse()
    status.version = "0.1.0"
    status.errors = ["NOSPACE"]
    messages.append(status.encoded())
    return messages
  }

  @Test(arguments: seeds(3)) func truncatedMessagesNeverTrapADecoder(seed: UInt64) {
    var generator = SeededGenerator(seed)
    for message in FuzzTests.sampleMessages(&generator) {
      for size in 0...message.count { _ = withExactBytes(Array(message[..<size]), readAsEverything) }
    }
  }

  /// Decoded as its own type, a truncated message is either valid or fails with `truncated`.
  @Test(arguments: seeds(3)) func decodingATruncatedProtobufMessageEitherSucceedsOrFailsAsTruncated(seed: UInt64) {
    var generator = SeededGenerator(seed)
    let messages = FuzzTests.sampleMessages(&generator)
    for (index, message) in messages.enumerated() {
      let kind = index < messages.count - 2 ? index % 3 : index - messages.count + 5
      var cuts = 0
      for size in 0..<message.count {
        do throws(ProtoError) {
          try withExactBytes(Array(message[..<size])) { bytes throws(ProtoError) in try readSample(kind, bytes) }
        } catch {
          #expect(error == .truncated)
          cuts += 1
        }
      }
      #expect(cuts > 0)
    }
  }

  /// Bytes are flipped, inserted and removed.
  @Test(arguments: seeds(3)) func randomlyMutatedProtobufMessagesNeverTrapADecoder(seed: UInt64) {
    var generator = SeededGenerator(seed)
    var accepted = 0
    var rejected = 0
    for _ in 0..<400 {
      for var message in FuzzTests.sampleMessages(&generator) {
        for _ in 0..<Int.random(in: 1...4, using: &generator) {
          let at = Int.random(in: 0...message.count, using: &generator)
          switch Int.random(in: 0..<3, using: &generator) {
          case 0 where at < message.count: message[at] ^= 1 << UInt8.random(in: 0..<8, using: &generator)
          case 1 where at < message.count: message.remove(at: at)
          default: message.insert(UInt8.random(in: .min ... .max, using: &generator), at: at)
          }
        }
        let count = withExactBytes(message, readAsEverything)
        accepted += count
        rejected += 8 - count
      }
    }
    // Both outcomes must occur.
    #expect(accepted > 100 && rejected > 100)
  }

  @Test(arguments: seeds(3)) func protobufDecodersNeverCrashOnRandomBytes(seed: UInt64) {
    var generator = SeededGenerator(seed)
    for _ in 0..<5_000 {
      let bytes = randomBytes(Int.random(in: 0...64, using: &generator), &generator)
      _ = withExactBytes(bytes, readAsEverything)
    }
  }

  @Test(arguments: seeds(3)) func randomRangeResponsesSurviveProtobufEncodingAndDecodingUnchanged(seed: UInt64) throws {
    var generator = SeededGenerator(seed)
    for _ in 0..<500 {
      var response = RangeResponse()
      response.header = ResponseHeader(
        clusterID: generator.next(), memberID: 0, revision: randomInt64(&generator), raftTerm: generator.next() >> 60)
      for _ in 0..<Int.random(in: 0...5, using: &generator) {
        response.kvs.append(
          KeyValue(
            key: randomBytes(Int.random(in: 0...300, using: &generator), &generator),
            value: randomBytes(Int.random(in: 0...300, using: &generator), &generator),
            createRevision: randomInt64(&generator), modRevision: randomInt64(&generator),
            version: randomInt64(&generator), lease: randomInt64(&generator)))
      }
      response.more = Bool.random(using: &generator)
      response.count = randomInt64(&generator)
      var out = OutBuffer()
      defer { out.free() }
      response.encode(to: &out)
      #expect(out.count == response.encodedSize)
      #expect(try RangeResponse(out.bytes) == response)
    }
  }

  /// The computed size of a varint equals the bytes written, at and around every power of two.
  @Test func theComputedVarintSizeMatchesTheWrittenBytes() throws {
    for bit in 0..<64 {
      let power = UInt64(1) << UInt64(bit)
      for value in [power, power - 1, power | 1] {
        var memory = [UInt8](repeating: 0, count: 10)
        let written = memory.withUnsafeMutableBytes { bytes in
          var writer = ProtoWriter(bytes.baseAddress!)
          writer.varint(value)
          return writer.cursor - bytes.baseAddress!
        }
        #expect(written == ProtoWriter.size(varint: value))
        let read = try withExactBytes(Array(memory[..<written])) { bytes throws(ProtoError) in
          var reader = ProtoReader(bytes)
          return (try reader.varint(), reader.remaining)
        }
        #expect(read == (value, 0))
      }
    }
  }
}
