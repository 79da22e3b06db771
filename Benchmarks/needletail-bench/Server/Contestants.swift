// The servers of a run: which programs they are, what these say about themselves, and their processes.
import Foundation
import NeedletailThreads

/// Programs to start instead of the usual ones.
struct ServerPrograms {
  var needletail: String?
  var etcd: String?
  var etcd2: String?
  /// An older needletail: each configuration of ours runs with it, too.
  var against: String?

  /// Each server with its program; Needletail's twice where there is an older one.
  func contestants(_ setups: [Setup<ServerName>]) throws -> [Contestant] {
    try setups.flatMap { setup in
      if setup.server.isTarget { return [Contestant(setup: setup, program: "")] }
      let own = Contestant(setup: setup, program: try setup.base.program(setup.program ?? program(of: setup.base)))
      guard let against, setup.program == nil, setup.base.isOurs else { return [own] }
      let old = Contestant(setup: setup.renamed(setup.label + " before"), program: try setup.base.program(against))
      return [own, old]
    }
  }

  private func program(of name: ServerName) -> String? {
    switch name {
    case .needletail, .needletailGRPC: needletail
    case .etcd: etcd
    case .etcd2: etcd2
    case .redis, .valkey, .floor: nil
    }
  }
}

struct Contestant {
  var setup: Setup<ServerName>
  /// Empty for a target.
  let program: String
}

extension [Contestant] {
  /// For the first line of the results.
  var programs: JSONLine { programs(after: JSONLine()) }

  func programs(after others: JSONLine) -> JSONLine {
    var programs = others
    for one in self where !one.setup.server.isTarget {
      var program = JSONLine()
      let version = Machine.output(one.program, ["--version"])?.split(separator: "\n").first.map(String.init)
      program.add("version", version ?? "unknown")
      program.add("sha256", Machine.sha256(one.program) ?? "unknown")
      if one.setup.base.isOurs { program.add("commit", Machine.commit(of: one.program)) }
      programs.add(one.setup.label, program)
    }
    return programs
  }

  func start(in folder: String, pinning: Pinning?) throws -> [ServerProcess] {
    try map { one in
      try ServerProcess(
        one.setup, program: one.program, folder: folder + "/" + one.setup.label, processors: pinning?.servers)
    }
  }
}

/// Processors for the servers and others for the client threads, so that neither takes the other's time.
struct Pinning: CustomStringConvertible {
  let servers: String
  let client: String

  /// The servers keep at least half of the processors.
  init?(clientThreads: Int = 1) {
    let processors = Processors.allowed.map(String.init)
    guard processors.count >= 2 else { return nil }
    let count = min(clientThreads, processors.count / 2)
    client = processors.suffix(count).joined(separator: ",")
    servers = processors.dropLast(count).joined(separator: ",")
  }

  /// How many the calling thread may use.
  static var clientProcessors: Int { max(1, Processors.allowed.count) }

  var description: String { "servers on \(servers), client on \(client)" }

  func pinClient() throws {
    let process = Process()
    process.executableURL = URL(fileURLWithPath: "/usr/bin/env")
    process.arguments = ["taskset", "-c", "-p", client, "\(getpid())"]
    process.standardOutput = FileHandle.nullDevice
    try process.run()
    process.waitUntilExit()
    if process.terminationStatus != 0 { throw BenchError("taskset failed; use --no-pin to run without CPU pinning") }
  }
}
