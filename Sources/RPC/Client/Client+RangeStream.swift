// Large ranges with async/await.

import NeedletailMessages
import NeedletailSystem

/// The key-value pairs of a range, in chunks of typically 256 KiB, at one revision and in key order or its reverse.
///
/// The client buffers about 1 MiB ahead of the consumer, in addition to the socket buffers. Leaving the loop or
/// cancelling its task cancels the read.
public struct RangePieces: AsyncSequence, Sendable {
  /// One chunk of key-value pairs.
  public typealias Element = [KeyValue]
  private let handle: RangeHandle

  fileprivate init(_ handle: RangeHandle) { self.handle = handle }

  /// An iterator over the chunks. Releasing the sequence and its iterator cancels the read.
  public struct AsyncIterator: AsyncIteratorProtocol {
    fileprivate let handle: RangeHandle

    /// Returns the next chunk, or nil at the end of the range. Throws `ClientError`.
    public mutating func next() async throws -> [KeyValue]? { try await handle.next() }
  }

  /// Returns an iterator. All iterators share one stream, so each chunk is delivered only once.
  public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(handle: handle) }
}

/// The consumer's handle. Releasing it cancels the read.
private final class RangeHandle: Sendable {
  private let channel: BoundedChannel<[KeyValue]>

  init(_ channel: BoundedChannel<[KeyValue]>) { self.channel = channel }

  deinit { channel.abandon() }

  func next() async throws -> [KeyValue]? {
    try await withTaskCancellationHandler {
      // No callback is needed: the sender blocks in `waitForRoom`.
      try await channel.next {}
    } onCancel: {
      channel.abandon()
    }
  }
}

extension Client {
  /// Streams a range of any size.
  ///
  /// The server rejects a request that sorts by anything but the key. If the connection is lost, the client reconnects
  /// and resumes.
  ///
  ///     for try await pairs in client.rangeStream(RangeRequest(.prefix(key))) { … }
  public func rangeStream(_ request: RangeRequest) -> RangePieces {
    let channel = BoundedChannel<[KeyValue]>(bytesMax: 1 << 20)
    let start: @Sendable ([Endpoint]) -> Void = { [timeout, dialTimeout] endpoints in
      if !RangeThread.start(RangeDownload(endpoints, request, timeout: timeout, dialTimeout: dialTimeout), channel) {
        channel.finish(throwing: ClientError.unreachable("cannot create a thread"))
      }
    }
    let deadline = Instant.now + timeout
    let isTaken = driver.run {
      $0.dispatcher.rankEndpoints(isSerializable: request.serializable, deadline: deadline, start)
    }
    if !isTaken { start(endpoints) }
    return RangePieces(RangeHandle(channel))
  }
}

/// The thread that downloads one range. It blocks while the channel is full. Sendable because only that thread accesses
/// `download`.
private final class RangeThread: @unchecked Sendable {
  private var download: RangeDownload
  private let channel: BoundedChannel<[KeyValue]>

  private init(_ download: RangeDownload, _ channel: BoundedChannel<[KeyValue]>) {
    self.download = download
    self.channel = channel
  }

  /// Returns false if the thread cannot be created.
  static func start(_ download: RangeDownload, _ channel: BoundedChannel<[KeyValue]>) -> Bool {
    let reading = RangeThread(download, channel)
    do { try Thread("needletail-read") { reading.run() }.detach() } catch { return false }
    return true
  }

  private func run() {
    do {
      _ = try download.run { pairs in
        let size = pairs.reduce(0) { $0 + 128 + $1.key.count + $1.value.count }
        return channel.send(pairs, size: size) || channel.waitForRoom()
      }
      channel.finish()
    } catch {
      channel.finish(throwing: error)
    }
  }
}
