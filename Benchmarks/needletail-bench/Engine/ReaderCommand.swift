// A reader process: it opens a store that its parent holds open for writing, and runs one read test.
import ArgumentParser
import BenchDrivers
import Foundation

struct ReaderCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "reader", abstract: "The reader process that 'engine --processes' starts.", shouldDisplay: false)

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
      try FileHandle.standardOutput.write(contentsOf: ReaderJob.signal)
      guard try FileHandle.standardInput.read(upToCount: 1) == ReaderJob.signal else { throw ExitCode.failure }
    }
    try FileHandle.standardOutput.write(contentsOf: JSONEncoder().encode(ReaderResult(parts[0])))
  }
}
