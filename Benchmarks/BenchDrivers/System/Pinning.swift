// Separate CPUs for the servers and for the client threads, so that they do not compete.
import Foundation
import NeedletailSystem

package struct Pinning: CustomStringConvertible {
  package let servers: String
  package let client: String

  /// Gives each client thread a CPU, but leaves the servers at least half of the cores. The CPUs of one core slow each
  /// other down, so they are divided only if there is no other core. Nil with fewer than two CPUs.
  package init?(
    clientThreads: Int = 1, processors: [Int] = Processors.allowed, core: (Int) -> String? = Pinning.siblings
  ) {
    guard processors.count >= 2 else { return nil }
    var cores = Dictionary(grouping: processors) { core($0) ?? "\($0)" }.values.sorted { $0[0] < $1[0] }
    if cores.count == 1 { cores = processors.map { [$0] } }
    var taken: [Int] = []
    for core in cores.suffix(cores.count / 2).reversed() where taken.count < clientThreads { taken += core }
    client = taken.sorted().map(String.init).joined(separator: ",")
    servers = processors.filter { !taken.contains($0) }.map(String.init).joined(separator: ",")
  }

  private static func siblings(of processor: Int) -> String? {
    shortText(at: "/sys/devices/system/cpu/cpu\(processor)/topology/thread_siblings_list")
  }

  /// The number of CPUs that the calling thread may use.
  static var clientCPUCount: Int { max(1, Processors.allowed.count) }

  package var description: String { "servers on \(servers), client on \(client)" }

  package func pinClient() throws {
    let process = Process()
    process.executableURL = URL(fileURLWithPath: "/usr/bin/env")
    process.arguments = ["taskset", "-c", "-p", client, "\(getpid())"]
    process.standardOutput = FileHandle.nullDevice
    try process.run()
    process.waitUntilExit()
    if process.terminationStatus != 0 { throw BenchError("taskset failed; use --no-pin to run without CPU pinning") }
  }
}
