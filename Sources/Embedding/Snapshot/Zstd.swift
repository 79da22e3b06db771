// zstd contexts. Each is reused for a whole file, because creating one costs more than a frame.

import CZstd

final class Compressor {
  enum Level: Int32 {
    /// For a server, whose clients need the CPU. Its output is somewhat larger.
    case fast = 1
    /// zstd's default. It is three times as fast as level 6, and its output is a few percent larger.
    case standard = 3
  }

  private let level: Level
  private let context: OpaquePointer

  init(_ level: Level) throws(SnapshotError) {
    guard let context = ZSTD_createCCtx() else { throw .library("zstd: out of memory") }
    (self.level, self.context) = (level, context)
  }

  deinit { ZSTD_freeCCtx(context) }

  static func bound(_ count: Int) -> Int { ZSTD_compressBound(count) }

  /// Returns the bytes written to `out`, which must hold `bound(source.count)` bytes. The output is deterministic.
  func compress(
    _ source: UnsafeRawBufferPointer, into out: UnsafeMutableRawBufferPointer
  ) throws(SnapshotError) -> Int {
    let size = ZSTD_compressCCtx(
      context, out.baseAddress, out.count, source.baseAddress, source.count, level.rawValue)
    guard ZSTD_isError(size) == 0 else { throw .library("zstd: \(String(cString: ZSTD_getErrorName(size)))") }
    return size
  }
}

final class Decompressor {
  private let context: OpaquePointer

  init() throws(SnapshotError) {
    guard let context = ZSTD_createDCtx() else { throw .library("zstd: out of memory") }
    self.context = context
  }

  deinit { ZSTD_freeDCtx(context) }

  /// Whether `source` decompresses to exactly the bytes of `out`.
  func decompress(_ source: UnsafeRawBufferPointer, into out: UnsafeMutableRawBufferPointer) -> Bool {
    ZSTD_decompressDCtx(context, out.baseAddress, out.count, source.baseAddress, source.count) == out.count
  }
}
