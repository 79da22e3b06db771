// Runs a read test in reader processes. Each one is this binary, started with the subcommand `reader`.
import Foundation

extension EngineName {
  /// The options with which the writer and the reader processes open one store. Nil if the driver cannot share a store.
  package var sharing: (writer: [String], reader: [String])? {
    switch self {
    case .backend: (["shared=yes"], ["shared=yes", "read-only=yes"])
    case .lmdb, .lmdbWriteMap: ([], ["MDB_RDONLY"])
    case .rocksdb, .hash, .c, .compressed: nil
    }
  }
}

/// Runs each job in its own process. The measurements start together, when all processes have warmed up.
///
/// Call on the main thread: a process is killed when the thread that started it exits.
package func inProcesses(_ jobs: [ReaderJob]) throws -> [Measurement] {
  var readers: [ReaderProcess] = []
  defer { for reader in readers { reader.stop() } }
  for job in jobs { readers.append(try ReaderProcess(job)) }
  for reader in readers { try reader.waitUntilWarm() }
  for reader in readers { try reader.start() }
  return try readers.flatMap { try $0.results() }
}

/// The parent's side of `ReaderCommand`. The process writes its errors to the parent's standard error.
private struct ReaderProcess {
  private let process = Process()
  private let input = Pipe()
  private let output = Pipe()

  init(_ job: ReaderJob) throws {
    guard let program = Binary.own?.path else { throw BenchError("cannot find the needletail-bench binary") }
    let text = String(decoding: try JSONEncoder().encode(job), as: UTF8.self)
    process.executableURL = URL(fileURLWithPath: "/usr/bin/env")
    process.arguments = ["setpriv", "--pdeathsig", "KILL", program, "reader", text]
    process.standardInput = input
    process.standardOutput = output
    try process.run()
  }

  func waitUntilWarm() throws {
    guard try output.fileHandleForReading.read(upToCount: 1) == ReaderJob.signal else { throw failure() }
  }

  func start() throws {
    do { try input.fileHandleForWriting.write(contentsOf: ReaderJob.signal) } catch { throw failure() }
  }

  func results() throws -> [Measurement] {
    let data = try output.fileHandleForReading.readToEnd()
    process.waitUntilExit()
    guard process.terminationStatus == 0, let data else { throw failure() }
    return try JSONDecoder().decode([ReaderResult].self, from: data).map(\.measurement)
  }

  func stop() {
    if process.isRunning {
      kill(process.processIdentifier, SIGKILL)
      process.waitUntilExit()
    }
    try? input.fileHandleForWriting.close()
    try? output.fileHandleForReading.close()
  }

  private func failure() -> BenchError {
    Interrupt.blockIfInterrupted()
    stop()
    let how = process.terminationReason == .exit ? "exited with status" : "was killed by signal"
    return BenchError("a reader process \(how) \(process.terminationStatus)")
  }
}
