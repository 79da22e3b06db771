// Loads the pages of a commit's entries ahead of their turn: from the disk if the writer is cold, and into the CPU cache.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMessages

extension Applier {
  static var expectedMax: Int { 16 }

  /// Prefetches the pages of the next writes of single keys as a group.
  func expect(from first: UnsafeMutablePointer<Proposal>, _ batch: WriteBatch) {
    withUnsafeTemporaryAllocation(of: UnsafeRawBufferPointer.self, capacity: Applier.expectedMax) { keys in
      var count = 0
      for entry in sequence(first: first, next: { $0.pointee.next }).prefix(Applier.expectedMax) {
        guard let key = Command.key(ofSingleWrite: entry.bytes) else { continue }
        keys.initializeElement(at: count, to: key)
        count += 1
      }
      if count > 1 { writer.expect(batch, UnsafeBufferPointer(rebasing: keys[..<count])) }
    }
  }

  /// Starts the disk reads of the next entries. Returns how many it has covered.
  @inline(never)
  func request(from first: UnsafeMutablePointer<Proposal>, _ batch: WriteBatch) -> Int {
    var (keys, count) = (ExpectedKeys(), 0)
    for entry in sequence(first: first, next: { $0.pointee.next }) {
      guard !keys.isFull else { break }
      if isReplica { keys.add(replicaEntry: entry.bytes) } else { keys.add(command: entry.bytes) }
      count += 1
    }
    writer.request(keys, batch)
    return count
  }
}

/// Applying an entry reports if it is malformed.
extension ExpectedKeys {
  fileprivate mutating func add(command bytes: UnsafeRawBufferPointer) {
    guard let command = try? Command(bytes) else { return }
    switch command.tag {
    case .put: if let request = try? PutRequestView(command.request) { add(changed: PutCommand(request).key) }
    case .deleteRange:
      if let request = try? DeleteRangeRequestView(command.request) { add(DeleteRangeCommand(request)) }
    case .txn: if let transaction = try? Transaction(parsing: command.request) { add(transaction) }
    default: break
    }
  }

  fileprivate mutating func add(replicaEntry bytes: UnsafeRawBufferPointer) {
    guard bytes.first == ReplicaEntry.Kind.revision.rawValue else { return }
    add(events: UnsafeRawBufferPointer(rebasing: bytes[1...]))
  }
}
