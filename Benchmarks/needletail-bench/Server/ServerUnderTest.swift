// The servers of a run: their binaries and their versions.
import Foundation

/// Binaries to start instead of the default ones.
struct ServerBinaries {
  var needletail: String?
  var etcd: String?
  var etcd2: String?
  /// An older needletail binary. Each Needletail configuration also runs with it.
  var against: String?

  /// Pairs each server with its binary. With `against`, the configurations that run Needletail appear twice.
  func serversUnderTest(_ setups: [Setup<ServerName>]) throws -> [ServerUnderTest] {
    try setups.flatMap { setup in
      if setup.server.isTarget { return [ServerUnderTest(setup: setup, program: "")] }
      let own = try serverUnderTest(setup)
      let runsNeedletail = setup.base.isNeedletailSystem ? setup.program == nil : setup.server.replicas > 0
      guard let against, runsNeedletail else { return [own] }
      var old = self
      old.needletail = against
      return [own, try old.serverUnderTest(setup.renamed(setup.label + " before"))]
    }
  }

  private func serverUnderTest(_ setup: Setup<ServerName>) throws -> ServerUnderTest {
    var one = ServerUnderTest(setup: setup, program: try setup.base.program(setup.program ?? program(of: setup.base)))
    guard setup.server.replicas > 0 else { return one }
    one.replicaProgram = try ServerName.needletail.program(setup.base.isNeedletailSystem ? one.program : needletail)
    return one
  }

  private func program(of name: ServerName) -> String? {
    switch name {
    case .needletail, .needletailGRPC, .needletailLocal: needletail
    case .etcd: etcd
    case .etcd2: etcd2
    case .redis, .valkey, .floor: nil
    }
  }
}

struct ServerUnderTest {
  var setup: Setup<ServerName>
  /// Empty for a target.
  let program: String
  /// Nil without replicas.
  var replicaProgram: String?
}

extension [ServerUnderTest] {
  /// The versions and hashes of the binaries, for the header line.
  func programs(after others: JSONLine) -> JSONLine {
    var programs = others
    for one in self where !one.setup.server.isTarget {
      var program = JSONLine()
      let version = Machine.output(one.program, ["--version"])?.split(separator: "\n").first.map(String.init)
      program.add("version", version ?? "unknown")
      program.add("sha256", Machine.sha256(one.program) ?? "unknown")
      if one.setup.base.isNeedletailSystem { program.add("commit", Machine.commit(of: one.program)) }
      if let replica = one.replicaProgram {
        program.add("replica_sha256", Machine.sha256(replica) ?? "unknown")
        program.add("replica_commit", Machine.commit(of: replica))
      }
      programs.add(one.setup.label, program)
    }
    return programs
  }
}
