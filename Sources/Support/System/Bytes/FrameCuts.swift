// Leaves gaps for frame headers in a response that spans several frames. The gaps are made while the response is
// written, so its bytes are already in place when the frames are sent.
import Glibc

/// The position of the next frame header. A writer of a large response calls `cut` after each piece, so that at most
/// one piece has to move. Otherwise the gaps are made at the end, which moves every byte once more.
@usableFromInline
package struct FrameCuts {
  /// The payload between two headers: the largest frame that every HTTP/2 client accepts.
  @inlinable package static var frameSize: Int { 16_384 }
  @inlinable package static var headSize: Int { 9 }

  package private(set) var next: Int

  /// The first frame's payload begins at `start`, directly after its header.
  package init(start: Int) { next = start + FrameCuts.frameSize }

  /// The number of header bytes in `count` bytes that begin with a header.
  @inlinable package static func headBytes(in count: Int) -> Int {
    (count + frameSize + headSize - 1) / (frameSize + headSize) * headSize
  }

  /// Appends bytes around the gaps for the frame headers, so that none has to move.
  package mutating func append(_ bytes: UnsafeRawBufferPointer, to out: inout OutBuffer) {
    var rest = bytes[...]
    while !rest.isEmpty {
      cut(&out)
      // One byte beyond a full frame makes `cut` begin the next.
      let count = min(rest.count, next - out.count + 1)
      out.append(UnsafeRawBufferPointer(rebasing: rest.prefix(count)))
      rest = rest.dropFirst(count)
    }
  }

  /// Inserts header gaps into the bytes written beyond `next`.
  package mutating func cut(_ out: inout OutBuffer) {
    let end = out.count
    guard end > next else { return }
    let heads = (end - next + FrameCuts.frameSize - 1) / FrameCuts.frameSize
    _ = out.reserve(heads * FrameCuts.headSize)
    // Move the last frame first, so that no unmoved byte is overwritten.
    if let start = out.start {
      for i in (0..<heads).reversed() {
        let from = next + i * FrameCuts.frameSize
        memmove(start + from + (i + 1) * FrameCuts.headSize, start + from, min(FrameCuts.frameSize, end - from))
      }
    }
    out.advance(heads * FrameCuts.headSize)
    next += heads * (FrameCuts.frameSize + FrameCuts.headSize)
  }
}
