import NeedletailSystem

/// The log's errors. A failed write, sync or segment switch is latched, because the contents of the disk are then
/// unknown. Every later call throws the same error. A group write that hits a full disk is not latched.
package enum WALError: Error, Sendable, Equatable {
  /// A system call failed; `code` is errno.
  case system(operation: String, file: String, code: Int32)
  /// The file system is full, the file size limit is reached, or no file descriptor is free. The operation may be
  /// retried.
  case noSpace(operation: String, file: String, code: Int32 = 28)
  /// A write was short, so its data is not durable.
  case shortWrite(file: String, offset: UInt64, wanted: Int, written: Int)
  /// An acknowledged record is unreadable.
  case corrupt(WALCorruption)
  /// Segment `generation` is absent although segment `successor` follows it.
  case missingSegment(generation: UInt64, successor: UInt64)
  /// The log must exist, but has no segments.
  case missing
  /// The newest segment is absent.
  case endMissing(generation: UInt64)
  /// Neither copy in the term file can be read.
  case termLost
  /// A segment written by another version of the format.
  case unsupportedVersion(file: String, version: UInt32)
  /// A segment of another store.
  case foreignSegment(file: String)
  /// The record is too large for a segment.
  case recordTooLarge(length: Int, limit: Int)
  /// An entry's index must follow the last one or supersede an existing entry.
  case indexGap(last: UInt64, index: UInt64)
  case invalidOptions(String)
  /// The requested I/O method is unavailable on this system.
  case unavailable(path: String, code: Int32)
  /// The helper thread could not be started.
  case threadRefused(Int32)
  /// The caller's replay callback rejected a recovered record.
  case replayRefused(String)
  case closed
}

/// The location of corruption in a log, and what is known about the affected entries.
package struct WALCorruption: Sendable, Equatable {
  package var file: String
  package var offset: UInt64
  /// The index of the corrupt entry, from its header if that survived. Otherwise the expected index.
  package var index: UInt64
  /// 0 when the record's header did not survive.
  package var term: UInt64
  /// The last entry that the log is known to have held. A cluster member must not act as if it had held fewer.
  package var lastIndex: UInt64
  package var lastTerm: UInt64
  package var reason: String
  /// The log's last entry, if intact groups after the corruption prove it.
  package var end: LogMark?
}

extension WALError {
  /// The error of a failed system call; `code` is errno, positive.
  package static func failed(_ operation: String, _ file: String, _ code: Int32) -> WALError {
    transientCodes.contains(code)
      ? .noSpace(operation: operation, file: file, code: code) : .system(operation: operation, file: file, code: code)
  }

  /// ENOSPC, EDQUOT, EFBIG, ENFILE, EMFILE.
  private static let transientCodes: [Int32] = [28, 122, 27, 23, 24]
}

extension WALError: CustomStringConvertible {
  package var description: String {
    switch self {
    case .system(let operation, let file, let code):
      "write-ahead log: \(operation) of \(file) failed: \(errnoText(code))"
    case .noSpace(let operation, let file, let code):
      "write-ahead log: \(operation) of \(file) failed: \(code == 28 ? "no space left on device" : errnoText(code))"
    case .shortWrite(let file, let offset, let wanted, let written):
      "write-ahead log: short write to \(file) at offset \(offset): \(written) of \(wanted) bytes"
    case .corrupt(let place):
      "write-ahead log: corrupt at \(place.file) offset \(place.offset), index \(place.index), term "
        + "\(place.term == 0 ? "unknown" : String(place.term)): \(place.reason); the log held entries up to index "
        + "\(place.lastIndex), term \(place.lastTerm)"
    case .endMissing(let generation):
      "the write-ahead log's newest segment, \(segmentName(generation)), is missing: restore the file, or start with "
        + "--force-new-cluster to continue without its writes"
    case .termLost:
      "the write-ahead log's `term` file is corrupt, so this member has lost its Raft term and vote: remove it from "
        + "its cluster, and add it again with an empty data directory. If it is the only member, delete the file"
    case .missing: "write-ahead log: no segment files found"
    case .missingSegment(let generation, let successor):
      "write-ahead log: segment \(segmentName(generation)) is missing before \(segmentName(successor))"
    case .unsupportedVersion(let file, let version):
      "write-ahead log: \(file) has format version \(version), but this release reads version \(SegmentHeader.version)"
    case .foreignSegment(let file):
      "write-ahead log: \(file) belongs to another store"
    case .recordTooLarge(let length, let limit):
      "write-ahead log: a record of \(length) bytes is over the limit of \(limit)"
    case .indexGap(let last, let index):
      "write-ahead log: entry \(index) does not follow entry \(last)"
    case .invalidOptions(let why):
      "write-ahead log: \(why)"
    case .unavailable(let path, let code):
      "write-ahead log: \(path) is not available: \(errnoText(code))"
    case .threadRefused(let code):
      "write-ahead log: cannot start a thread: \(errnoText(code)); raise the limit of threads (ulimit -u, "
        + "TasksMax=) or of memory"
    case .replayRefused(let why):
      "write-ahead log: replay stopped: \(why)"
    case .closed:
      "write-ahead log: closed"
    }
  }
}

extension WALError: SystemFailure {
  package init(_ error: SystemError) { self = .failed(error.operation, error.path, error.code) }
}

func errnoText(_ code: Int32) -> String { "\(systemMessage(code)) (errno \(code))" }
