// A reader process: it opens a store that its parent holds open for writing, and runs one read test.
import ArgumentParser
import Foundation
import Histogram

struct ReaderCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "reader", abstract: "The reader process that 'engine --processes' starts.", shouldDisplay: false)

  /// The process sends this when it has warmed up. The parent sends it to start the measurement.
  static let signal = Data([UInt8(ascii: "\n")])

  @Argument(help: "The job, as JSON.") var job: String

  func run() throws {
    let job = try JSONDecoder().decode(ReaderJob.self, from: Data(job.utf8))
    guard let sharing = job.engine.sharing else { throw BenchError("\(job.label) has no reader processes") }
    guard let test = ReadTest.all.first(where: { $0.name == job.test }) else { throw BenchError("unknown test") }
    try Record.use(job.dataset)
    let slot = try Setup(job.label, job.engine, job.options).makeSlot(directory: job.directory, keepsStores: true)
    try slot.reopen(adding: sharing.reader)
    defer { slot.close() }
    let read = EngineRead(test: test, threads: 1, thin: job.thin, reopens: true)
    let parts = try slot.read(read, seed: job.seed, zipf: test.keys.popularity(n: Record.count)) {
      try FileHandle.standardOutput.write(contentsOf: Self.signal)
      guard try FileHandle.standardInput.read(upToCount: 1) == Self.signal else { throw ExitCode.failure }
    }
    try FileHandle.standardOutput.write(contentsOf: JSONEncoder().encode(ReaderResult(parts[0])))
  }
}

/// The parameters with which a reader process finds the store and reads the same keys as a reader thread.
struct ReaderJob: Codable {
  let label: String
  let engine: EngineName
  let options: [String]
  let directory: String
  let dataset: Dataset
  let test: String
  let thin: Int
  let seed: UInt64
}

/// A reader process's measurement, as it is sent to the parent.
struct ReaderResult: Codable {
  private let operations: UInt64
  private let nanoseconds: UInt64
  private let checksum: UInt64
  /// The number of samples of each latency.
  private let latencies: [UInt64: UInt64]

  fileprivate init(_ measured: Measurement) {
    (operations, nanoseconds, checksum) = (measured.operations, measured.nanoseconds, measured.checksum)
    latencies = Dictionary(measured.latencies.recordedValues().map { ($0.value, $0.count) }, uniquingKeysWith: +)
  }

  var measurement: Measurement {
    var result = Measurement(operations: operations, nanoseconds: nanoseconds, checksum: checksum)
    for (value, count) in latencies { _ = result.latencies.record(value, count: count) }
    return result
  }
}
