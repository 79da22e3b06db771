// Waits for the disk on behalf of a reactor. The thread only loads the pages of some keys into memory. The reactor then
// serves the gets, within the limits of their connections.
import NeedletailBackend
import NeedletailMVCC
import NeedletailThreads
import Synchronization

package final class PageFetcher: WorkerService {
  struct Job {
    let ticket: UInt64
    let keys: [[UInt8]]
  }

  private let server: KVServer
  private let wake: @Sendable () -> Void
  let worker = Worker<Job>("fetch")
  private let lastTicket = Atomic<UInt64>(0)
  private let pending = Atomic<Int>(0)
  /// Receives what the thread reads, so that the compiler keeps the loads.
  private let sum = Atomic<UInt8>(0)

  /// `wake` is called after each ticket.
  package init(_ server: KVServer, wake: @escaping @Sendable () -> Void) { (self.server, self.wake) = (server, wake) }

  /// The jobs up to this ticket are done.
  package var fetchedTicket: UInt64 { lastTicket.load(ordering: .acquiring) }
  package var pendingKeys: Int { pending.load(ordering: .relaxed) }

  /// Tickets must increase.
  package func fetch(_ keys: [[UInt8]], ticket: UInt64) {
    pending.add(keys.count, ordering: .relaxed)
    server.status.diskWaits.add(UInt64(keys.count), ordering: .relaxed)
    worker.post(Job(ticket: ticket, keys: keys))
  }

  func run() {
    let reader = try? server.makeReader()
    defer { reader?.free() }
    while let jobs = worker.next() {
      guard let ticket = jobs.last?.ticket else { continue }
      let keys = jobs.flatMap(\.keys)
      for first in stride(from: 0, to: keys.count, by: Self.groupKeys) where !worker.isStopping {
        if let reader { touch(keys[first..<min(first + Self.groupKeys, keys.count)], reader) }
      }
      pending.subtract(keys.count, ordering: .relaxed)
      lastTicket.store(ticket, ordering: .releasing)
      wake()
    }
  }

  /// The number of keys whose disk reads are issued together, under one pin.
  private static var groupKeys: Int { 256 }

  /// Ignores errors. The get reports them.
  private func touch(_ keys: ArraySlice<[UInt8]>, _ reader: ReaderHandle) {
    let view = reader.pin()
    defer { reader.unpin() }
    Array(keys.joined()).withUnsafeBytes { bytes in
      var end = 0
      let spans = keys.map { key in
        end += key.count
        return UnsafeRawBufferPointer(rebasing: bytes[(end - key.count)..<end])
      }
      var records = [UnsafeRawBufferPointer?](repeating: nil, count: spans.count)
      guard spans.withUnsafeBufferPointer({ server.find(view, $0, into: &records) }) else { return }
      for case let record? in records {
        let first = stride(from: 0, to: record.count, by: 4096).reduce(0) { $0 &+ record[$1] }
        sum.store(first &+ (record.last ?? 0), ordering: .relaxed)
      }
    }
  }
}
