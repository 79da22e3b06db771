// Metrics of checkpoints, compactions, defragmentation and snapshots from peers.
import NeedletailWAL
import Synchronization

package final class StorageMetrics: Sendable {
  private let logWritten: WrittenBytes?
  package var logWrittenBytes: UInt64 { logWritten?.total ?? 0 }

  /// The two syncs of each checkpoint.
  package let pageSyncs = LatencyHistogram(.diskSync)
  package let finalSyncs = LatencyHistogram(.diskSync)

  /// Versions of keys that compactions have removed.
  package let compactedVersions = Atomic<UInt64>(0)
  /// The duration of each removal batch, and of each whole removal. The apply thread records.
  package let compactionPauses = LatencyHistogram(.compactionPause)
  package let compactions = LatencyHistogram(.compaction)
  /// When the last removal ended, in Unix time; 0 if none has since the start.
  package let lastCompaction_s = Atomic<UInt64>(0)

  package let isDefragmenting = Atomic<Bool>(false)

  /// When the first chunk of the latest snapshot from a peer arrived, in monotonic time.
  package let downloadBegun_ns = Atomic<UInt64>(0)
  package let isInstalling = Atomic<Bool>(false)
  /// The duration of the checkpoint that makes a peer's snapshot durable, and the time from the snapshot's first chunk
  /// to the end of that checkpoint. The apply thread records.
  package let installSyncs = LatencyHistogram(.diskSync)
  package let installs = LatencyHistogram(.snapshotSave)

  init(logWritten: WrittenBytes?) { self.logWritten = logWritten }

  deinit {
    for histogram in [pageSyncs, finalSyncs, compactionPauses, compactions, installSyncs, installs] { histogram.free() }
  }
}
