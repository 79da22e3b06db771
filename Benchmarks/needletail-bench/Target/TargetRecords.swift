// The benchmark's records on a server that holds other data: checked before the first put, deleted however the run ends.
import Foundation
import Synchronization

final class TargetRecords: Sendable {
  static let prefix: StaticString = "/bench-records/"

  /// Its clients pass through `gate`.
  let server: RunningServer
  let gate: TargetGate
  private let inspector: any TargetInspector
  private let count: UInt64
  /// Locked during the cleanup, so that neither the main thread nor a signal handler exits before the other is done.
  private let isRemoved = Mutex(false)

  /// Writes nothing. Throws if the prefix is in use or the records exceed the write limit.
  init(on target: RunningServer, count: UInt64, maxWriteBytes: Int?) throws {
    inspector =
      target.name == .redis
      ? RedisInspector(address: target.address)
      : EtcdInspector(address: target.address, isNative: target.name == .needletail)
    self.count = count
    do {
      try Self.checkEmpty(inspector)
      gate = TargetGate(try WriteLimit.plan(inspector.space(), maxWriteBytes: maxWriteBytes, records: Int(count)))
    } catch {
      throw BenchError("\(target.label): \(error)")
    }
    server = RunningServer(target.name, target.address, isStrict: target.isStrict, gate: gate)
  }

  private static func checkEmpty(_ inspector: any TargetInspector) throws {
    let isUsed: Bool
    do { isUsed = try inspector.hasKeys(under: "\(prefix)") } catch {
      throw BenchError("cannot read the prefix \(prefix): \(error); check --target and --protocol")
    }
    guard isUsed else { return }
    throw BenchError(
      "the prefix \(prefix) is not empty, and the benchmark would overwrite and delete its keys; "
        + "wait for any other run to finish, or delete them if a killed run left them")
  }

  /// Runs `body` and deletes the records afterwards, also after an error or a signal.
  func removing(after body: () throws -> Void) throws {
    let interrupt = Interrupt.add { [self] in
      do { try remove() } catch { Self.log("Error: \(error)") }
    }
    defer { Interrupt.cancel(interrupt) }
    do { try body() } catch {
      do { try remove() } catch { Self.log("Error: \(error)") }
      throw error
    }
    try remove()
    // After a signal its handler decides the exit status and the name of the result file.
    Interrupt.mayExplain()
  }

  private func remove() throws {
    try isRemoved.withLock { isRemoved in
      if isRemoved { return }
      isRemoved = true
      gate.close()
      // Records are loaded in order, so an interrupted load has written only the first ones.
      let written = min(count, UInt64(gate.admittedPuts))
      Self.log("\(server.label): deleting \(written) records")
      do { try delete(written) } catch {
        throw BenchError("\(server.label): cleanup failed: \(error); delete the keys under \(Self.prefix) yourself")
      }
      Self.log("\(server.label): the records are removed again")
    }
  }

  /// Key by key: a range deletion could stall the target, and would delete keys that this run did not write.
  private func delete(_ written: UInt64) throws {
    let ungated = RunningServer(server.name, server.address, isStrict: nil)
    // The second pass is for puts that were still in flight when a client failed.
    for _ in 0..<2 {
      try ServerDriver(records: written).removeAll(ungated)
      if try !inspector.hasKeys(under: "\(Self.prefix)") { return }
    }
    throw BenchError("the prefix still has keys, possibly from another client")
  }

  /// Ignores errors: the cleanup must continue when the terminal is gone.
  private static func log(_ text: String) { try? FileHandle.standardError.write(contentsOf: Data((text + "\n").utf8)) }
}
