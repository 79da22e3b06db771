// Recognizes input that users mistake for a dump, so that the error can say what to do.

package enum ForeignFormat {
  /// The number of leading bytes that `explanation` needs.
  package static let signatureBytes = 32

  private static let compressors: [(name: String, magic: [UInt8], command: String)] = [
    ("gzip", [0x1F, 0x8B], "gzip -dc"),
    ("bzip2", Array("BZh".utf8), "bzip2 -dc"),
    ("xz", [0xFD, 0x37, 0x7A, 0x58, 0x5A, 0], "xz -dc"),
    ("zstd", [0x28, 0xB5, 0x2F, 0xFD], "zstd -dc"),
    ("zip", [0x50, 0x4B, 3, 4], "unzip -p"),
  ]

  /// Each starts with a byte order mark or with the "V" of VERSION. UTF-32 comes first, because UTF-16 is its prefix.
  private static let encodings: [(name: String, starts: [[UInt8]])] = [
    ("UTF-32", [[0xFF, 0xFE, 0, 0], [0, 0, 0xFE, 0xFF]]),
    ("UTF-16", [[0xFF, 0xFE], [0xFE, 0xFF]]),
    ("UTF-16LE", [[0x56, 0, 0x45, 0]]),
    ("UTF-16BE", [[0, 0x56, 0, 0x45]]),
  ]

  /// The magic number follows a page header, whose size depends on LMDB's version and the word size.
  package static func isLMDB(start: [UInt8]) -> Bool {
    [12, 16, 24].contains { start.dropFirst($0).starts(with: [0xDE, 0xC0, 0xEF, 0xBE]) }
  }

  /// Nil if the input is in no known format.
  package static func explanation(start: [UInt8]) -> String? {
    if let compressor = compressors.first(where: { start.starts(with: $0.magic) }) {
      return "the input is compressed with \(compressor.name): pipe the output of `\(compressor.command)` instead"
    }
    if let name = encodings.first(where: { $0.starts.contains { start.starts(with: $0) } })?.name {
      return "the input is \(name) text: convert it with `iconv -f \(name) -t UTF-8`"
    }
    if isLMDB(start: start) {
      return "the input is an LMDB database file, not a dump: pipe the output of `mdb_dump DIR` or `mdb_dump -n FILE`"
    }
    // Spaces can be part of names and of printed data, so they cannot be ignored.
    if start.starts(with: "VERSION=3 ".utf8) || start.starts(with: "VERSION=3\t".utf8) {
      return "the lines of the input have trailing spaces: remove them, or dump again"
    }
    if start.starts(with: "VERSION=3\rformat".utf8) {
      return "the lines of the input end in CR alone: convert them with `tr '\\r' '\\n'`"
    }
    return nil
  }
}
