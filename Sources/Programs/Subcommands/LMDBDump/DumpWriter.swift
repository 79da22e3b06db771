// Writes a dump as a stream, through a buffer of fixed size.

import NeedletailDumps
import NeedletailSystem

struct DumpWriter: ~Copyable {
  private static let bufferBytes = 1 << 16
  /// A backslash becomes \5c, because mdb_load 0.9.24 can misread a doubled one.
  private static let printed = Escapes(printableExcept: #"\"#, prefix: #"\"#)

  private let encoding: DumpEncoding
  private let mapSize: UInt64
  private let write: (UnsafeRawBufferPointer) throws(DumpError) -> Void
  private var buffer = OutBuffer()

  /// `mapSize` is for the whole dump, because mdb_load uses only that of the first section.
  init(encoding: DumpEncoding, mapSize: UInt64, write: @escaping (UnsafeRawBufferPointer) throws(DumpError) -> Void) {
    (self.encoding, self.mapSize, self.write) = (encoding, mapSize, write)
  }

  deinit {
    var buffer = buffer
    buffer.free()
  }

  /// `name` is nil for the unnamed database.
  mutating func beginSection(name: String?, kind: DatabaseKind = .plain) {
    let database = name.map { "database=\($0)\n" } ?? ""
    buffer.append("VERSION=3\nformat=\(encoding.rawValue)\n\(database)type=btree\nmapsize=\(mapSize)\n")
    for flag in kind.flags { buffer.append("\(flag)=1\n") }
    // No tree records this flag. py-lmdb sets it with integerdup, and programs need it to get many values at once.
    if kind.hasIntegerValues { buffer.append("dupfixed=1\n") }
    buffer.append("HEADER=END\n")
  }

  /// Writes the line of a key or a value.
  mutating func add(_ bytes: RawSpan) throws(DumpError) {
    let escapes = if case .print = encoding { Self.printed } else { Escapes.hex }
    buffer.append(" ")
    for start in stride(from: 0, to: bytes.byteCount, by: Self.bufferBytes) {
      bytes.withUnsafeBytes { buffer.append(.init(rebasing: $0[start...].prefix(Self.bufferBytes)), as: escapes) }
      if buffer.count >= Self.bufferBytes { try flush() }
    }
    buffer.append("\n")
  }

  mutating func endSection() throws(DumpError) {
    buffer.append("DATA=END\n")
    try flush()
  }

  private mutating func flush() throws(DumpError) {
    try write(buffer.bytes)
    buffer.removeAll()
  }
}
