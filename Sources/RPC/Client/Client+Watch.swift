// Watching with async/await.

import NeedletailMessages

/// The responses of one watch, in order and without gaps or duplicates, even across reconnections and failovers.
///
/// The first response has `created` set. Later ones carry events or requested progress notifications. The sequence
/// throws `ClientError.compacted` if the next revision has been compacted, `.server` if the server rejects the watch,
/// and `.closed` when the client is closed. Leaving the loop or cancelling its task cancels the watch.
///
/// The client buffers about 1 MiB of unread events. Beyond that the watch pauses, and it resumes from the server's
/// history once half of the buffer has been read. If that history has been compacted meanwhile, the sequence throws
/// `ClientError.compacted`.
public struct WatchResponses: AsyncSequence, Sendable {
  /// A batch of events, or a notification about the watch.
  public typealias Element = WatchResponse
  private let handle: WatchHandle

  fileprivate init(_ handle: WatchHandle) { self.handle = handle }

  /// An iterator over the responses. Releasing the sequence and its iterator cancels the watch.
  public struct AsyncIterator: AsyncIteratorProtocol {
    fileprivate let handle: WatchHandle

    /// Returns the next response, or nil if the task was cancelled. Throws `ClientError`.
    public mutating func next() async throws -> WatchResponse? { try await handle.next() }
  }

  /// Returns an iterator. All iterators share one stream, so each response is delivered only once.
  public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(handle: handle) }
}

/// The consumer's handle. Releasing it cancels the watch.
private final class WatchHandle: Sendable {
  private let driver: ClientDriver
  private let name: WatchState
  private let channel: BoundedChannel<WatchResponse>

  init(_ driver: ClientDriver, _ name: WatchState, _ channel: BoundedChannel<WatchResponse>) {
    self.driver = driver
    self.name = name
    self.channel = channel
  }

  deinit { cancel() }

  func next() async throws -> WatchResponse? {
    try await withTaskCancellationHandler {
      try await channel.next { [driver, name] in
        driver.run { loop in
          if let watch = name.watch { loop.watches.resume(watch) }
        }
      }
    } onCancel: {
      cancel()
    }
  }

  private func cancel() {
    channel.abandon()
    let name = name
    driver.run { loop in
      name.isOver = true
      if let watch = name.watch { loop.watches.cancel(watch) }
    }
  }
}

extension Client {
  /// The approximate limit on buffered events per watch, in bytes.
  static var watchBufferLimit: Int { 1 << 20 }

  /// Starts a watch and returns its responses as a sequence that can be iterated once.
  ///
  ///     for try await response in client.watch(WatchRequest(.prefix(key))) { … response.events … }
  public func watch(_ request: WatchRequest) -> WatchResponses {
    let name = WatchState()
    let channel = BoundedChannel<WatchResponse>(bytesMax: Client.watchBufferLimit)
    let isTaken = driver.run { loop in
      guard !name.isOver else { return }
      let watches = loop.watches
      name.watch = watches.watch(request) { [unowned watches, weak name] response in
        // A cancellation by the server is reported as an error, through `ended`.
        guard !response.canceled else { return }
        let hasRoom = channel.send(response, size: response.approximateSize)
        if !hasRoom, let watch = name?.watch { watches.pause(watch) }
      } ended: {
        channel.finish(throwing: $0)
      }
    }
    if !isTaken { channel.finish(throwing: ClientError.closed) }
    return WatchResponses(WatchHandle(driver, name, channel))
  }

  /// Requests a progress notification. Each watch of this client receives a response without events once it has caught
  /// up with the server's current revision.
  public func requestWatchProgress() { _ = driver.run { $0.watches.requestProgress() } }
}

extension WatchResponse {
  /// The approximate size in memory, in bytes.
  fileprivate var approximateSize: Int {
    events.reduce(128) { sum, event in
      sum + 192 + event.kv.key.count + event.kv.value.count + (event.prevKV.map { $0.key.count + $0.value.count } ?? 0)
    }
  }
}

/// The client thread's state for one watch. Unchecked because only that thread accesses it.
private final class WatchState: @unchecked Sendable {
  var watch: WatchSession.Watch?
  var isOver = false
}
