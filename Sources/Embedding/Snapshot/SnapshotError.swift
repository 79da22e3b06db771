// Errors in writing or reading a snapshot. A malformed file throws; it never traps.

import Glibc
import NeedletailBackend
import NeedletailSystem

/// An error thrown while writing, restoring or reading a snapshot file.
@nonexhaustive public enum SnapshotError: Error, Sendable, Equatable {
  /// The kind of corruption found in a snapshot file.
  @nonexhaustive public enum Damage: String, Sendable, Equatable {
    /// The file is truncated.
    case truncated = "the file ends before its trailer"
    /// The file header is corrupt.
    case header = "the header's checksum does not match, or a field of it is impossible"
    /// A frame header is corrupt.
    case frameHeader = "a frame's header is damaged, or not the one expected here"
    /// A frame's data is corrupt.
    case frameData = "a frame's checksum does not match its contents"
    /// A frame cannot be decompressed.
    case compression = "a frame cannot be decompressed to the length it states"
    /// The records in a frame are malformed or out of order.
    case records = "a record is malformed, or records are not in ascending order"
    /// The totals in the trailer do not match the frames.
    case totals = "the trailer's totals are not those of the frames"
    /// The file's SHA-256 digest does not match.
    case digest = "the SHA-256 of the file is not the one in its trailer"
    /// The file has extra bytes after its trailer.
    case trailingBytes = "bytes follow the trailer"
  }
  /// The file is corrupt. `offset` is the position at which the corrupt part begins.
  case damaged(Damage, offset: UInt64)
  /// The file is not a Needletail snapshot.
  case notASnapshot(path: String)
  /// A newer release wrote the file.
  case unsupportedVersion(found: UInt32, supported: UInt32)
  /// A system call on `path` failed.
  case io(operation: String, path: String, errno: Int32)
  /// The file system is full. No partial file is left at `path`.
  case noSpace(path: String)
  /// The destination already exists. A restore or a compaction never overwrites a file, and a backup never
  /// overwrites a database.
  case exists(path: String)
  /// The source or destination database failed.
  case database(DatabaseError)
  /// zstd or OpenSSL failed, usually for lack of memory.
  case library(String)
  /// The progress callback returned false.
  case cancelled
}

extension SnapshotError: CustomStringConvertible {
  /// A one-line message that describes the error.
  public var description: String {
    switch self {
    case .damaged(let damage, let offset): "the snapshot is corrupt at byte \(offset): \(damage.rawValue)"
    case .notASnapshot(let path): "\(path) is not a Needletail snapshot"
    case .unsupportedVersion(let found, let supported):
      "the snapshot has format version \(found); this release supports up to version \(supported): upgrade Needletail"
    case .io(let operation, let path, let code): "\(operation) \(path): \(systemMessage(code))"
    case .noSpace(let path): "no space left for \(path): free disk space, or choose another path"
    case .exists(let path): "\(path) already exists: choose another path, or move the existing file"
    case .database(let error): "database: \(error)"
    case .library(let what): what
    case .cancelled: "cancelled"
    }
  }
}

extension SnapshotError: SystemFailure {
  package init(_ error: SystemError) {
    switch error.code {
    case ENOSPC, EDQUOT: self = .noSpace(path: error.path)
    case EEXIST: self = .exists(path: error.path)
    default: self = .io(operation: error.operation, path: error.path, errno: error.code)
    }
  }
}
