// The benchmark's records on a target. The prefix is checked before the first put, and the records are always deleted.
import Foundation
import Synchronization
import NeedletailSystem

package final class TargetRecords: Sendable {
  /// Its clients pass through `gate`.
  package let server: RunningServer
  package let gate: TargetGate
  /// For the cleanup, which runs after the gate has closed.
  private let ungated: RunningServer
  private let prefix: String
  private let count = Record.count
  /// Locked during the cleanup, so that neither the main thread nor a signal handler exits before the other is done.
  private let isRemoved = Mutex(false)

  /// Writes nothing. Throws if the prefix is in use or the records exceed the write limit.
  package init(on target: RunningServer, prefix: String) throws {
    (ungated, self.prefix) = (target, prefix)
    do {
      guard try target.keys(under: prefix, limit: 1).isEmpty else {
        throw BenchError(
          "the prefix \(prefix) is not empty, and the benchmark would overwrite and delete its keys; "
            + "wait for any other run to finish, delete them if a killed run left them, or read them with --existing")
      }
      let most = target.setup.server.maxWriteBytes
      gate = TargetGate(try WriteLimit.plan(target.inspector.space(), maxWriteBytes: most, records: Int(count)))
    } catch {
      throw BenchError("\(target.label): \(error)")
    }
    server = try RunningServer(target.setup, gate: gate)
  }

  /// Runs `body` and deletes the records afterwards, also after an error or a signal.
  package func removing(after body: () throws -> Void) throws {
    let interrupt = Interrupt.add { [self] in
      do { try remove() } catch { printError("Error: \(error)") }
    }
    defer { Interrupt.cancel(interrupt) }
    do { try body() } catch {
      do { try remove() } catch { printError("Error: \(error)") }
      throw error
    }
    try remove()
    // After a signal, its handler decides the exit status and the name of the result file.
    Interrupt.blockIfInterrupted()
  }

  private func remove() throws {
    try isRemoved.withLock { isRemoved in
      if isRemoved { return }
      isRemoved = true
      gate.close()
      // Records are loaded in order, so an interrupted load has written only the first ones.
      let written = min(count, UInt64(gate.admittedPuts))
      printError("\(server.label): deleting \(written) records")
      do { try delete(written) } catch {
        throw BenchError("\(server.label): cleanup failed: \(error); delete the keys under \(prefix) yourself")
      }
      printError("\(server.label): the benchmark's records were deleted")
    }
  }

  /// Deletes the records one by one. A range deletion could stall the target, and would delete keys that this run did
  /// not write.
  private func delete(_ written: UInt64) throws {
    // The second pass is for puts that were still in flight when a client failed.
    for _ in 0..<2 {
      _ = try ServerDriver(records: written).everyRecord(.remove, ungated)
      if try ungated.keys(under: prefix, limit: 1).isEmpty { return }
    }
    throw BenchError("the prefix still has keys, possibly from another client")
  }
}
