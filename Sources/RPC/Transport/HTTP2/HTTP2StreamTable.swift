// A hash table of a session's open streams by ID. Clients choose the IDs, so the hash uses a secret to prevent
// deliberate collisions.

struct HTTP2StreamTable {
  private var buckets: UnsafeMutablePointer<HTTP2StreamPointer?>
  private var bits = 3
  private let factor: UInt64
  private(set) var count = 0
  /// The stream last found or added. A request's DATA usually follows its HEADERS directly.
  private var recent: HTTP2StreamPointer?

  /// `secret` is any odd number. The sessions of a reactor share one.
  init(secret: UInt64) {
    factor = secret
    buckets = HTTP2StreamTable.empty(bits)
  }

  private static func empty(_ bits: Int) -> UnsafeMutablePointer<HTTP2StreamPointer?> {
    let made = UnsafeMutablePointer<HTTP2StreamPointer?>.allocate(capacity: 1 << bits)
    made.initialize(repeating: nil, count: 1 << bits)
    return made
  }

  func free() { buckets.deallocate() }

  /// A client's IDs are odd and usually consecutive. They fill consecutive buckets, and the secret decides only where
  /// each lap around the table starts. If it multiplied the whole ID, some secrets would put all streams in one bucket.
  @inline(__always)
  private func bucket(_ id: UInt32) -> UnsafeMutablePointer<HTTP2StreamPointer?> {
    let (number, shift) = (UInt64(id >> 1), 64 &- bits)
    let start = (number &>> bits) &* factor
    return buckets + Int(truncatingIfNeeded: (start &+ (number &<< shift)) &>> shift)
  }

  @inline(__always)
  mutating func find(_ id: UInt32) -> HTTP2StreamPointer? {
    if let recent, recent.pointee.id == id { return recent }
    var next = bucket(id).pointee
    while let stream = next {
      if stream.pointee.id == id {
        recent = stream
        return stream
      }
      next = stream.pointee.sameBucket
    }
    return nil
  }

  @inline(__always)
  mutating func add(_ stream: HTTP2StreamPointer) {
    if _slowPath(count >> bits != 0) { grow() }
    count &+= 1
    put(stream)
    recent = stream
  }

  @inline(__always)
  private func put(_ stream: HTTP2StreamPointer) {
    let bucket = bucket(stream.pointee.id)
    stream.pointee.sameBucket = bucket.pointee
    bucket.pointee = stream
  }

  private mutating func grow() {
    let (old, size) = (buckets, 1 << bits)
    bits += 1
    buckets = HTTP2StreamTable.empty(bits)
    for i in 0..<size {
      var next = old[i]
      while let stream = next {
        next = stream.pointee.sameBucket
        put(stream)
      }
    }
    old.deallocate()
  }

  /// The stream must be in the table.
  @inline(__always)
  mutating func remove(_ stream: HTTP2StreamPointer) {
    count &-= 1
    if recent == stream { recent = nil }
    let bucket = bucket(stream.pointee.id)
    if _fastPath(bucket.pointee == stream) {
      bucket.pointee = stream.pointee.sameBucket
      return
    }
    var before = bucket.pointee
    while let other = before, other.pointee.sameBucket != stream { before = other.pointee.sameBucket }
    before?.pointee.sameBucket = stream.pointee.sameBucket
  }
}

/// Streams that the server closed before the client ended its request. Late frames on them are discarded, whereas
/// HEADERS or DATA on any other closed stream is an error. When entries are evicted, all IDs up to the highest evicted
/// one count as abandoned.
struct HTTP2AbandonedStreams {
  private var ids = InlineArray<16, UInt32>(repeating: 0)
  private var next = 0
  private var forgotten: UInt32 = 0

  mutating func add(_ id: UInt32) {
    forgotten = max(forgotten, ids[next])
    ids[next] = id
    next = (next + 1) % ids.count
  }

  func contains(_ id: UInt32) -> Bool {
    if id <= forgotten { return true }
    for i in ids.indices where ids[i] == id { return true }
    return false
  }
}
