// One step of a `ChunkedRange` on a disk thread. Such a range keeps its snapshot and may exceed the memory, so its pages
// cannot be loaded first. Instead, the thread builds the next chunk, which the reactor copies.
import NeedletailBackend
import NeedletailMVCC
import NeedletailTransport

/// Until `isDone`, the stream and the results belong to the disk thread.
final class RangeStep {
  private let stream: RangeStream
  /// The records to measure, or nil if the chunks have begun.
  private let entriesMax: Int?
  let bytesMax: Int

  /// False if measuring needs further steps.
  private(set) var isMeasured = false
  private var chunk = OutBuffer.fallible
  private var isLast = false
  private(set) var failure: StatusError?
  private(set) var hasUsedDisk = false

  /// Only the reactor accesses these.
  var isDone = false
  weak var range: ChunkedRange?

  init(_ stream: RangeStream, measuring entriesMax: Int?, bytesMax: Int) {
    (self.stream, self.entriesMax, self.bytesMax) = (stream, entriesMax, bytesMax)
    // From the reactor's heap, because each thread's heap would keep some chunks after they are freed.
    if buildsChunk { _ = chunk.reserve(bytesMax + 16 << 10) }
  }

  var buildsChunk: Bool { entriesMax == nil }

  deinit { chunk.free() }

  func run() {
    let before = ThreadReads()
    stream.expectMisses()
    do {
      if let entriesMax { isMeasured = try stream.measure(entriesMax: entriesMax) }
      if buildsChunk { isLast = try stream.write(into: &chunk, bytesMax: bytesMax) }
      if chunk.isRejected { failure = .outOfMemory }
    } catch {
      failure = StatusError(error)
    }
    hasUsedDisk = ThreadReads() != before
  }

  /// Appends the chunk, and returns true if it is the last.
  func write(into out: inout OutBuffer, cuts: UnsafeMutablePointer<FrameCuts>?) throws(StatusError) -> Bool {
    precondition(isDone && buildsChunk)
    if let failure { throw failure }
    if let cuts { cuts.pointee.append(chunk.bytes, to: &out) } else { out.append(chunk.bytes) }
    cuts?.pointee.cut(&out)
    return isLast
  }
}
