// The servers of a run: their binaries and their versions.
import Foundation

/// Binaries to start instead of the default ones.
package struct ServerBinaries {
  package var needletail: String?
  package var etcd: String?
  package var etcd2: String?
  /// An older needletail binary. Each Needletail configuration also runs with it.
  package var against: String?

  package init(needletail: String? = nil, etcd: String? = nil, etcd2: String? = nil, against: String? = nil) {
    (self.needletail, self.etcd, self.etcd2, self.against) = (needletail, etcd, etcd2, against)
  }

  /// Pairs each server with its binary. With `against`, the configurations that run Needletail appear twice.
  package func serversUnderTest(_ setups: [Setup<ServerName>]) throws -> [ServerUnderTest] {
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

package struct ServerUnderTest {
  package var setup: Setup<ServerName>
  /// Empty for a target.
  package let program: String
  /// Nil without replicas.
  package var replicaProgram: String?
}

extension [ServerUnderTest] {
  /// The versions and hashes of the binaries, for the header line.
  package func programs(after others: JSONLine) -> JSONLine {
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
