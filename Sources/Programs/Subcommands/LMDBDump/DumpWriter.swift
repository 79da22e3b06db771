// Writes a dump as a stream, through a buffer of fixed size.

import NeedletailDumps

struct DumpWriter {
  private static let bufferBytes = 1 << 16

  private let encoding: DumpEncoding
  private let mapSize: UInt64
  private let write: ([UInt8]) throws(DumpError) -> Void
  private var buffer: [UInt8] = []

  /// `mapSize` is for the whole dump, because mdb_load uses only that of the first section.
  init(encoding: DumpEncoding, mapSize: UInt64, write: @escaping ([UInt8]) throws(DumpError) -> Void) {
    self.encoding = encoding
    self.mapSize = mapSize
    self.write = write
  }

  /// `name` is nil for the unnamed database.
  mutating func beginSection(name: String?, kind: DatabaseKind = .plain) {
    let database = name.map { "database=\($0)\n" } ?? ""
    buffer += "VERSION=3\nformat=\(encoding.rawValue)\n\(database)type=btree\nmapsize=\(mapSize)\n".utf8
    for flag in kind.flags { buffer += "\(flag)=1\n".utf8 }
    // No tree records this flag. py-lmdb sets it with integerdup, and programs need it to get many values at once.
    if kind.hasIntegerValues { buffer += "dupfixed=1\n".utf8 }
    buffer += "HEADER=END\n".utf8
  }

  /// Writes the line of a key or a value.
  mutating func add(_ bytes: RawSpan) throws(DumpError) {
    buffer.append(UInt8(ascii: " "))
    for offset in bytes.byteOffsets {
      let byte = bytes.unsafeLoad(fromByteOffset: offset, as: UInt8.self)
      // A backslash becomes \5c, because mdb_load 0.9.24 can misread a doubled one.
      if encoding == .print, (0x20...0x7E).contains(byte), byte != UInt8(ascii: "\\") {
        buffer.append(byte)
      } else {
        if encoding == .print { buffer.append(UInt8(ascii: "\\")) }
        buffer.append(Self.digit(byte >> 4))
        buffer.append(Self.digit(byte & 15))
      }
      if buffer.count >= Self.bufferBytes { try flush() }
    }
    buffer.append(UInt8(ascii: "\n"))
  }

  mutating func endSection() throws(DumpError) {
    buffer += "DATA=END\n".utf8
    try flush()
  }

  private mutating func flush() throws(DumpError) {
    try write(buffer)
    buffer.removeAll(keepingCapacity: true)
  }

  private static func digit(_ value: UInt8) -> UInt8 {
    value < 10 ? UInt8(ascii: "0") + value : UInt8(ascii: "a") + value - 10
  }
}
