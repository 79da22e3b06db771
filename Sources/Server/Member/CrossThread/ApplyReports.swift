// The apply thread's reports to the core. A commit of puts wakes the consensus thread only if the core waits for it.
import NeedletailSystem
import Synchronization

final class ApplyReports: Sendable {
  /// The entry whose application is awaited.
  private let awaited = Atomic<UInt64>(.max)
  private let applied: Atomic<UInt64>
  private let revision: Atomic<UInt64>
  /// Stored after the revision and loaded before it, so that it is never the newer of the two.
  private let term = Atomic<UInt64>(0)
  private let changes = Guarded<[(index: UInt64, change: ApplyReport.Change)]>([])
  private let changeCount = Atomic(0)
  private let excess = Atomic<UInt64>(0)

  init(applied index: UInt64, revision: UInt64) {
    applied = Atomic(index)
    self.revision = Atomic(revision)
  }

  /// The apply thread calls this after it publishes a commit and before it sends the responses. Returns true if the
  /// caller must wake the consensus thread.
  func post(_ report: ApplyReport) -> Bool {
    if !report.changes.isEmpty {
      changes.withLock { $0 += report.changes.map { (report.index, $0) } }
      changeCount.wrappingAdd(report.changes.count, ordering: .sequentiallyConsistent)
    }
    revision.store(report.revision, ordering: .relaxed)
    term.store(report.term, ordering: .releasing)
    applied.store(report.index, ordering: .sequentiallyConsistent)
    return !report.changes.isEmpty || awaited.load(ordering: .sequentiallyConsistent) <= report.index
  }

  /// Posts the result of `QuotaExcess.update`. It must precede the report of the same commit, so that the core's value is
  /// never older than its applied index. The caller then wakes the consensus thread.
  func post(excessIndex index: UInt64) { excess.store(index, ordering: .sequentiallyConsistent) }

  // MARK: The consensus thread

  /// Read it after `take`.
  var excessIndex: UInt64 { excess.load(ordering: .sequentiallyConsistent) }

  /// Requests a wake-up when `index` is applied. Returns true if it is already applied.
  func await(_ index: UInt64?) -> Bool {
    awaited.store(index ?? .max, ordering: .sequentiallyConsistent)
    return index.map { applied.load(ordering: .sequentiallyConsistent) >= $0 } ?? false
  }

  /// Nil if nothing after `known` has been reported.
  func take(after known: UInt64) -> ApplyReport? {
    let index = applied.load(ordering: .sequentiallyConsistent)
    guard index > known else { return nil }
    var report = ApplyReport(
      index: index, term: term.load(ordering: .acquiring), revision: revision.load(ordering: .relaxed))
    guard changeCount.load(ordering: .sequentiallyConsistent) > 0 else { return report }
    report.changes = changes.withLock { $0.remove { $0.index <= index }.map(\.change) }
    changeCount.wrappingSubtract(report.changes.count, ordering: .sequentiallyConsistent)
    return report
  }
}
