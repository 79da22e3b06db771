// One direction of a relayed connection: the bytes that are on their way, and when each is due. No I/O.

struct DelayLine {
  /// What one read returned. A chunk without bytes is the end of the connection.
  struct Chunk {
    let due: UInt64
    var bytes: ArraySlice<UInt8>
    let isEnd: Bool
  }

  /// Beyond this, the sender waits, as it does for TCP's window.
  static let bytesMax = 16 << 20
  /// Bounds the memory of many tiny chunks.
  private static let chunkOverhead = 128

  private var chunks: [Chunk] = []
  private var next = 0
  private var held = 0
  private var hasEnded = false
  /// No chunk leaves before this time: the end of the handshake, and later the due time of the previous chunk.
  private var earliest: UInt64

  init(openingAt time: UInt64) { earliest = time }

  var first: Chunk? { next < chunks.count ? chunks[next] : nil }
  var takesMore: Bool { !hasEnded && held < Self.bytesMax }

  /// Chunks keep their order, also if the delay shrinks.
  mutating func add(_ bytes: [UInt8], arrival: UInt64, delay: UInt64) {
    precondition(!hasEnded)
    (earliest, hasEnded) = (max(earliest, arrival + delay), bytes.isEmpty)
    chunks.append(Chunk(due: earliest, bytes: bytes[...], isEnd: hasEnded))
    held += bytes.count + Self.chunkOverhead
  }

  /// Removes that many bytes of the first chunk.
  mutating func remove(_ count: Int) {
    chunks[next].bytes.removeFirst(count)
    held -= count
    guard chunks[next].bytes.isEmpty else { return }
    chunks[next].bytes = []
    (next, held) = (next + 1, held - Self.chunkOverhead)
    guard next > chunks.count / 2 else { return }
    chunks.removeFirst(next)
    next = 0
  }
}
