// Which chunks of a peer's snapshot to request, and how many at a time.
//
// The window grows by one chunk with each response, which doubles it every round trip. It shrinks when the source rejects a request,
// and when responses queue up on a slow link, where they would delay everything else on the connection.
import NeedletailMessages

package struct SnapshotDownload {
  package struct Chunk: Sendable {
    package let offset: UInt64
    package let bytes: [UInt8]
  }

  package enum Outcome {
    case chunk(Chunk)
    /// The request will be repeated.
    case rejected(String)
    /// The download cannot continue.
    case failed(String)
    case ignored
  }

  private struct Request {
    let number: UInt64
    let offset: UInt64
    let sent_ns: UInt64
  }

  /// 8 MiB of the default chunks. The source queues 64 requests.
  static var windowMax: Int { 32 }

  private let chunkBytes: UInt64
  private let second_ns: UInt64
  private var lastNumber: UInt64
  /// The source assigns it in its first response.
  private var snapshotID: UInt64 = 0
  /// The source knows the size only when it has produced the last chunk.
  private var fileBytes: UInt64?
  private var nextOffset: UInt64 = 0
  /// Offsets to request again.
  private var missing: [UInt64] = []
  private var inFlight: [Request] = []
  private var window = 1
  private var roundTripMin_ns = UInt64.max
  /// When to resume after a rejection.
  private var resume_ns: UInt64 = 0

  /// Requests are numbered from `lastNumber + 1`.
  package init(_ options: ConsensusOptions, lastNumber: UInt64 = 0) {
    (chunkBytes, second_ns, self.lastNumber) = (UInt64(options.snapshotChunkBytes), options.second_ns, lastNumber)
  }

  package var requestsInFlight: Int { inFlight.count }

  package var isComplete: Bool {
    guard let fileBytes else { return false }
    return nextOffset >= fileBytes && missing.isEmpty && inFlight.allSatisfy { $0.offset >= fileBytes }
  }

  /// The next request, if the window allows one.
  package mutating func next(now_ns: UInt64) -> PeerRequest? {
    guard now_ns >= resume_ns, inFlight.count < window, !missing.isEmpty || nextOffset < fileBytes ?? .max else {
      return nil
    }
    var request = SnapshotRequest()
    (request.snapshotID, request.limit) = (snapshotID, UInt32(chunkBytes))
    // In ascending order: the source compresses a stream, and going back is expensive.
    request.offset = missing.isEmpty ? nextOffset : missing.removeFirst()
    nextOffset = max(nextOffset, request.offset + chunkBytes)
    lastNumber += 1
    inFlight.append(Request(number: lastNumber, offset: request.offset, sent_ns: now_ns))
    return PeerRequest(number: lastNumber, .snapshot, request.encoded())
  }

  /// The request that lets the source release the snapshot. Until then, the snapshot's pin keeps the source from
  /// reusing pages.
  package mutating func release() -> PeerRequest? {
    guard snapshotID != 0 else { return nil }
    var request = SnapshotRequest()
    (request.snapshotID, request.isFinished) = (snapshotID, true)
    lastNumber += 1
    return PeerRequest(number: lastNumber, .snapshot, request.encoded())
  }

  package mutating func receive(_ response: PeerResponse, now_ns: UInt64) -> Outcome {
    guard let place = inFlight.firstIndex(where: { $0.number == response.number }) else { return .ignored }
    let request = inFlight.remove(at: place)
    guard request.offset < fileBytes ?? .max else { return .ignored }
    guard response.status == 0 else {
      let why = String(decoding: response.body, as: UTF8.self)
      guard response.status != StatusCode.notFound.rawValue else { return .failed(why) }
      missing = (missing + [request.offset]).sorted()
      (window, resume_ns) = (max(1, window / 2), now_ns + second_ns / 5)
      return .rejected(why)
    }
    guard let chunk = response.body.withUnsafeBytes({ take($0, at: request.offset) }) else {
      return .failed("malformed snapshot chunk")
    }
    let roundTrip_ns = now_ns - request.sent_ns
    roundTripMin_ns = min(roundTripMin_ns, roundTrip_ns)
    let isQueued = roundTrip_ns > 2 * roundTripMin_ns + second_ns / 2
    window = isQueued ? max(1, window - 1) : min(window + 1, Self.windowMax)
    return .chunk(chunk)
  }

  private mutating func take(_ body: UnsafeRawBufferPointer, at offset: UInt64) -> Chunk? {
    guard let part = try? SnapshotResponseView(body), part.offset == offset, part.snapshotID != 0,
      snapshotID == 0 || part.snapshotID == snapshotID,
      UInt64(part.blob.count) == chunkBytes || offset + UInt64(part.blob.count) == part.fileBytes
    else { return nil }
    snapshotID = part.snapshotID
    if part.fileBytes != 0 {
      fileBytes = part.fileBytes
      missing.removeAll { $0 >= part.fileBytes }
    }
    return Chunk(offset: offset, bytes: [UInt8](part.blob))
  }

  /// The connection has closed: the requests in flight are repeated on the next one.
  mutating func repeatInFlight() {
    missing = (missing + inFlight.map(\.offset)).filter { $0 < fileBytes ?? .max }.sorted()
    (inFlight, window) = ([], 1)
  }

  func checkInvariants() {
    let offsets = missing + inFlight.map(\.offset)
    precondition(Set(offsets).count == offsets.count && offsets.allSatisfy { $0 < nextOffset })
    precondition((1...Self.windowMax).contains(window))
  }
}
