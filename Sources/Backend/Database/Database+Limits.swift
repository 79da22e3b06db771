// What the layers above must respect.

extension Database {
  /// Longest key of a tree, bytes.
  package static var keyLengthMax: Int { longKeyMax }

  /// Longest key that this file's pages hold whole.
  package var pageKeyLength: Int { geometry.keyMax }

  /// Whether the file has nothing that release 0.1.0 could not read.
  package var hasFirstFormat: Bool { (readers.follower?.version ?? withWriter { $0.version }) == FormatVersion.first }
}
