// The limits that higher layers must respect.

extension Database {
  /// The maximum key length in bytes.
  package static var keyLengthMax: Int { longKeyMax }

  /// The longest key that this file's pages store in full.
  package var pageKeyLength: Int { geometry.keyMax }
}
