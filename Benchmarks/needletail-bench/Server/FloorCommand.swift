import ArgumentParser
import BenchDrivers

struct FloorCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "floor", abstract: "The server that the benchmark starts as 'floor'.", shouldDisplay: false)

  @Option var port: UInt16
  @Option var keyBytes: Int
  @Option var valueBytes: Int

  func run() throws { try FloorServer.run(port: port, keyBytes: keyBytes, valueBytes: valueBytes) }
}
