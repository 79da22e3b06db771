// swift-format-ignore-file: AllPublicDeclarationsHaveDocumentation
// Shrinking and copying the file.

import CNeedletailAPI
import Glibc
import NeedletailBackend
import Synchronization
import NeedletailSystem

@c @implementation public func nt_shrink(
  _ db: OpaquePointer?, _ stop: (@convention(c) (UnsafeMutableRawPointer?) -> Int32)?,
  _ context: UnsafeMutableRawPointer?
) -> Int32 {
  status { () throws(Failure) in
    let handle = try DatabasePointer(checking: db)
    try handle.checkWritable()
    handle.pointee.writes.add(1, ordering: .relaxed)
    defer { handle.pointee.writes.subtract(1, ordering: .releasing) }
    let report = try engine { () throws(DatabaseError) in
      // Busy readers always have some short transaction open.
      try handle.pointee.database.shrink(readers_ms: 200) { (stop?(context) ?? 0) == 0 }
    }
    switch report.outcome {
    case .shrunk, .compact: return NT_OK
    case .held:
      throw Failure(NT_BUSY, "a read transaction still needs the end of the file: try again when it has ended")
    case .needed:
      throw Failure(NT_BUSY, "the free space is needed for writes: try again later, or make a compacted copy")
    case .stopped: throw .stopped
    }
  }
}

@c @implementation public func nt_backup(
  _ txn: OpaquePointer?, _ path: UnsafePointer<CChar>?, _ stop: (@convention(c) (UnsafeMutableRawPointer?) -> Int32)?,
  _ context: UnsafeMutableRawPointer?
) -> Int32 {
  status { () throws(Failure) in
    let transaction = try TransactionPointer(checking: txn)
    guard let path else { throw .null }
    try transaction.checkHasTrees()
    let (source, target) = (transaction.pointee.owner.pointee.database, String(systemPath: path))
    func goesOn() -> Bool { (stop?(context) ?? 0) == 0 }
    let isDone = try engine { () throws(DatabaseError) -> Bool in
      if let write = transaction.pointee.write { return try source.copy(write, to: target, while: goesOn) }
      guard let snapshot = transaction.pointee.snapshot else { throw .closed }
      return try source.copy(snapshot, to: target, while: goesOn)
    }
    guard isDone else { throw .stopped }
    return NT_OK
  }
}
