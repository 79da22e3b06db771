// Applies a replica's entry to the store. This runs on the apply thread, so it is not part of the replica's core.
import NeedletailBackend
import NeedletailMVCC

extension ReplicaEntry {
  static func apply(_ bytes: UnsafeRawBufferPointer, _ writer: StoreWriter, _ batch: WriteBatch) throws -> Kind {
    let rest = UnsafeRawBufferPointer(rebasing: bytes[1...])
    guard let kind = Kind(rawValue: bytes[0]) else { preconditionFailure("a replica applies only its own entries") }
    switch kind {
    case .revision: try writer.replicate(batch, rest)
    case .comparison: try writer.compare(batch, with: rest)
    case .compaction: try writer.followCompaction(batch, to: rest.loadUnaligned(as: UInt64.self))
    }
    return kind
  }
}
