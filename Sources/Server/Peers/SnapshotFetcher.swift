// Fetches another member's snapshot, a part at a time, while this member goes on answering what it can. A part that does not come
// is asked for again; when the member that has the snapshot is gone, it begins anew with the next who offers one.
import Glibc
import Logging
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailServices
import NeedletailSnapshot
import NeedletailThreads

package final class SnapshotFetcher: @unchecked Sendable {
  // Sendable: the worker is made for it; the rest belongs to the thread.
  enum Message: Sendable {
    case offered(peer: UInt64)
    case installEnded(hasFailed: Bool)
    case answered(number: UInt32, status: UInt32, [UInt8])
  }

  private struct Download {
    let peer: UInt64
    let file: SnapshotDownload
    /// Of the request that is out.
    var number: UInt32 = 0
    var failures = 0
  }

  static let reactor = InnerReactor.snapshots.rawValue
  private static let failuresMax = 10
  private static let pauses_ns: ClosedRange<UInt64> = 2_000_000_000...60_000_000_000

  private let path: String
  private let consensus: ConsensusThread
  private let logger: Logger
  let worker = Worker<Message>("snap-fetch", niceness: 10)
  private var download: Download?
  private var lastNumber: UInt32 = 0
  /// No offer is taken before: not during an install, and not at once behind a fetch, which may have failed.
  private var rest_ns: UInt64 = 0
  private var pause_ns = pauses_ns.lowerBound

  /// `path`: where the snapshot's bytes go as they come.
  package init(_ path: String, _ consensus: ConsensusThread, logger: Logger) {
    self.path = path
    self.consensus = consensus
    self.logger = logger
  }

  package func start() throws(ThreadError) { try worker.start { self.run() } }

  package func stop() { worker.stop() }

  /// Any thread; never blocks.
  package func offered(by peer: UInt64) { worker.post(.offered(peer: peer)) }

  private func run() {
    // Each request is answered: by the consensus thread, where the other member does not.
    while let messages = worker.next(until_ns: .max) {
      for message in messages {
        switch message {
        case .offered(let peer):
          // Who had it is gone, and another leads.
          if let download, download.peer != peer, download.failures > 0 { self.download = nil }
          if download == nil, monotonicNanoseconds() >= rest_ns { begin(peer) }
        case .installEnded(let hasFailed): end(hasFailed: hasFailed)
        case .answered(let number, let status, let body):
          if number == download?.number { take(status, body) }
        }
      }
    }
    end()
  }

  private func begin(_ peer: UInt64) {
    let file: SnapshotDownload
    do throws(PeerFrameError) { file = try SnapshotDownload(path) } catch {
      logger.error("cannot create the file for a peer's snapshot", metadata: ["why": "\(error)"])
      return end()
    }
    logger.info("fetching a snapshot from a peer", metadata: ["remote-peer-id": "\(String(peer, radix: 16))"])
    download = Download(peer: peer, file: file)
    ask()
  }

  private func ask() {
    guard let peer = download?.peer, let request = download?.file.next else { return }
    guard send(request, to: peer) else { return end() }
    download?.number = lastNumber
  }

  private func letGo() {
    guard let download = download.take(), let last = download.file.last else { return }
    _ = send(last, to: download.peer)
  }

  private func send(_ request: SnapshotRequest, to peer: UInt64) -> Bool {
    lastNumber &+= 1
    let reply = ReplyAddress(
      reactor: SnapshotFetcher.reactor, method: RPC.snapshot.methodNumber, slot: 0, generation: 0, stream: lastNumber,
      startedAt_ns: 0)
    return (try? consensus.ask(peer, .snapshot, request.encoded(), reply: reply)) != nil
  }

  private func retry(_ why: String) {
    download?.failures += 1
    guard let failures = download?.failures, failures < Self.failuresMax else {
      logger.warning("failed to fetch a peer's snapshot", metadata: ["why": "\(why)"])
      return end()
    }
    guard worker.pause(ns: 200_000_000) else { return }
    ask()
  }

  /// `hasFailed`: here, as for lack of room. The next one is likely to, and each costs the leader all of its store.
  private func end(hasFailed: Bool = false) {
    pause_ns = hasFailed ? min(2 * pause_ns, Self.pauses_ns.upperBound) : Self.pauses_ns.lowerBound
    letGo()
    unlink(path)
    rest_ns = monotonicNanoseconds() + pause_ns
  }

  private func take(_ status: UInt32, _ body: [UInt8]) {
    guard status == 0 else {
      let why = String(decoding: body, as: UTF8.self)
      // It is no longer kept there: the next offer begins a new one.
      return status == StatusCode.notFound.rawValue ? end() : retry(why)
    }
    do throws(PeerFrameError) { try download?.file.take(body) } catch {
      logger.error("cannot save a peer's snapshot", metadata: ["why": "\(error)"])
      return end(hasFailed: true)
    }
    download?.failures = 0
    if download?.file.next == nil { finish() } else { ask() }
  }

  private func finish() {
    let index: UInt64
    do throws(SnapshotError) { index = try SnapshotReader(path).header.words[StoreWord.appliedIndex] } catch {
      logger.error("cannot read a peer's snapshot", metadata: ["why": "\(error)"])
      return end()
    }
    letGo()
    rest_ns = .max
    logger.info("fetched a snapshot", metadata: ["index": "\(index)"])
    consensus.deliver(
      .fetched(FetchedSnapshot(path: path, index: index) { self.worker.post(.installEnded(hasFailed: $0)) }))
  }
}
