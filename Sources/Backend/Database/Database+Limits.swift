// The limits that higher layers must respect.

extension Database {
  /// The maximum key length in bytes.
  package static var keyLengthMax: Int { longKeyMax }

  /// The longest key that this file's pages store in full.
  package var pageKeyLength: Int { geometry.keyMax }

  /// Whether release 0.1.0 could read the file.
  package var hasFirstFormat: Bool { (readers.follower?.version ?? withWriter { $0.version }) == FormatVersion.first }
}
