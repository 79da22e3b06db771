// The six ways in which a process can have a database file open.

/// `DatabaseOptions` requests a mode with four flags. The open resolves them once, and all other code asks the mode.
enum AccessMode {
  /// Excludes every other open.
  case writer
  /// The only writer, beside any number of `sharedReader`s.
  case sharedWriter
  /// Is the writer only during its updates, and otherwise reads like a `sharedReader`.
  case turnWriter
  /// Excludes writers. An open that requests this becomes a `sharedReader` if the file is already shared.
  case reader
  /// Follows the commits of a writer in another process. An open that requests this becomes a `reader` if it cannot
  /// use the `-shm` file.
  case sharedReader
  /// A `reader` that never joins a shared file, and also works without file locks.
  case immutable

  var isReadOnly: Bool { self == .reader || self == .sharedReader || self == .immutable }

  /// Whether the process is the file's writer from the open to the close.
  var isSoleWriter: Bool { self == .writer || self == .sharedWriter }

  /// Whether the process is a `Participant`, and coordinates with others through the `-shm` file.
  var isShared: Bool { self == .sharedWriter || follows }

  /// Whether readers get their snapshots from shared memory, through a `Follower`.
  var follows: Bool { self == .turnWriter || self == .sharedReader }
}
