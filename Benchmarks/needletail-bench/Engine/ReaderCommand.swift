// A reader process: it opens a store that its parent has loaded, and runs one read test.
import ArgumentParser
import BenchDrivers
import Foundation

struct ReaderCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "reader", abstract: "The reader process that 'engine' starts.", shouldDisplay: false)

  @Argument(help: "The job, as JSON.") var job: String

  func run() throws {
    let job = try JSONDecoder().decode(ReaderJob.self, from: Data(job.utf8))
    try Record.use(job.dataset)
    let slot = try Setup(job.label, job.engine, job.options).makeSlot(directory: job.directory, keepsStores: true)
    // An engine without files has to load the records again.
    if slot.isReadOnly { _ = try slot.write(.load) } else { try slot.reopen(adding: []) }
    defer { slot.close() }
    let parts = try slot.read(job.read, seed: job.seed, zipf: job.read.test.keys.popularity(n: Record.count)) {
      try FileHandle.standardOutput.write(contentsOf: ReaderJob.signal)
      guard try FileHandle.standardInput.read(upToCount: 1) == ReaderJob.signal else { throw ExitCode.failure }
    }
    try FileHandle.standardOutput.write(contentsOf: JSONEncoder().encode(parts.map(ReaderResult.init)))
  }
}
