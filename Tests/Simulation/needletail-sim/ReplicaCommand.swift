// `needletail-sim replica`: simulates a read replica for each of a range of seeds.

import ArgumentParser
import NeedletailClusterSimulator

struct ReplicaCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "replica",
    abstract: "Simulate a read replica with faults per seed, and report the seeds that fail.",
    discussion: """
      The replica's own core, applier and store follow a model of an etcd cluster through crashes, partitions, \
      frozen members, compactions, restores and revocations. Exit status: 1 if a seed fails, and otherwise 0. \
      See Tests/Simulation/README.md.
      """)

  @Option(help: "Number of seeds.")
  var seeds: UInt32 = 100

  @Option(help: "The first seed.")
  var from: UInt32 = 1

  @Flag(help: "Print the faults and the replica's log.")
  var trace = false

  func run() throws {
    var (failed, counts) = (0, [String: Int]())
    for seed in UInt64(from)..<UInt64(from) + UInt64(seeds) {
      let simulation = ReplicaSimulation(seed: seed, trace: trace ? { print($0) } : nil)
      do { try simulation.run() } catch {
        failed += 1
        print("seed \(seed): \(error)")
      }
      counts.merge(simulation.counts, uniquingKeysWith: +)
      let done = seed - UInt64(from) + 1
      if done % 500 == 0 { complain("\(done) of \(seeds) seeds, \(failed) failed") }
    }
    print("\(seeds) seeds, \(failed) failed")
    for (what, count) in counts.sorted(by: <) { print("\(count) × \(what)") }
    if failed > 0 { throw ExitCode(1) }
  }
}
