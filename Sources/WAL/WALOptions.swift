// The options of a log, and the ID of its store.
import CNeedletail

/// The layout and I/O options of a log.
package struct WALOptions: Sendable {
  /// The I/O method for group writes.
  package enum Path: String, Sendable, CaseIterable {
    /// io_uring, except on tmpfs and where the kernel rejects it.
    case auto
    case ioUring = "io_uring"
    case pwritev2
  }

  package var path: Path = .auto
  /// Uses O_DIRECT if the file system supports it. Otherwise, writes go through the page cache.
  package var direct = true
  /// The segment size in bytes: a multiple of 4096 from 16 KiB to 1 GiB. Existing segments keep their size.
  package var segmentSize = 64 << 20
  /// The maximum group size in bytes, a multiple of 4096. A single record may exceed it.
  package var groupSize = 1 << 20
  /// The maximum number of group writes in flight, 1…64. With pwritev2 there is only one.
  package var groupsInFlight = 4
  /// 0…16. With 0, no spare is filled and no retired segment is kept. Otherwise one spare is filled in advance, and
  /// `sparesMax` limits the number kept.
  package var spareSegments = 1
  /// Fills and retires segments on a helper thread. Otherwise both happen synchronously in the calls that need them.
  package var background = true
  /// The ID of the store that owns the log. If set, segments must match it. If nil, a new log gets a random ID.
  package var storeID: StoreID?
  /// Entries up to this index are durable elsewhere. Segments that hold only such entries are not read on open, so they
  /// add no startup time and corruption in them is harmless. With 0, everything is read.
  package var appliedIndex: UInt64 = 0
  /// The log is known to exist. If it is missing, `open` fails instead of creating a new one.
  package var mustExist = false
  /// The log is known to have had a segment of this generation.
  package var generationMin: UInt64 = 0
  /// Truncates a corrupt log at the corruption instead of failing to open it, which loses acknowledged records. The
  /// removed data is kept under other names. Only for a repair that an operator requested.
  package var repairs = false

  package init() {}

  static let segmentSizeMax: UInt64 = 1 << 30

  /// Retired segments are kept for reuse, so that a continuously written log never has to zero-fill one. The limit
  /// covers the segments that one checkpoint frees, and those that the log needs during the next.
  var sparesMax: Int { spareSegments == 0 ? 0 : max(spareSegments, 8) }

  func validate() throws(WALError) {
    guard segmentSize % blockSize == 0, (16 << 10...Int(Self.segmentSizeMax)).contains(segmentSize) else {
      throw .invalidOptions("segment size \(segmentSize) is not a multiple of 4096 from 16 KiB to 1 GiB")
    }
    guard groupSize % blockSize == 0, groupSize >= blockSize, groupSize <= segmentSize - 2 * blockSize else {
      throw .invalidOptions("group size \(groupSize) does not fit a segment of \(segmentSize)")
    }
    guard (1...64).contains(groupsInFlight) else {
      throw .invalidOptions("groups in flight \(groupsInFlight) is not in 1...64")
    }
    guard (0...16).contains(spareSegments) else {
      throw .invalidOptions("spare segments \(spareSegments) is not in 0...16")
    }
  }
}

/// Identity of a store: two random words, part of every checksum's salt.
package struct StoreID: Sendable, Equatable {
  package var high: UInt64
  package var low: UInt64

  package init(high: UInt64, low: UInt64) {
    self.high = high
    self.low = low
  }

  static func random() throws(WALError) -> StoreID {
    var words: (UInt64, UInt64) = (0, 0)
    let code = withUnsafeMutableBytes(of: &words) { buffer in
      buffer.baseAddress.map { nt_random($0, buffer.count) } ?? 0
    }
    if code < 0 { throw .failed("getrandom for", "the store id", -code) }
    return StoreID(high: words.0, low: words.1)
  }
}
