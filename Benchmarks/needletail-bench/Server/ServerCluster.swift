// Several members on this machine as one server under measurement: one of them is asked, and the processor time of all counts.
import ArgumentParser
import Foundation

final class ServerCluster: MeasuredServer {
  enum Asked: String, CaseIterable, ExpressibleByArgument {
    case leader, follower
  }

  private let members: [ServerProcess]
  private let role: Asked

  init(_ one: Contestant, count: Int, asking role: Asked, folder: String, processors: String?) throws {
    let ports = try ServerProcess.freePorts(2 * count)
    self.role = role
    members = try (0..<count).map { number in
      try ServerProcess(
        starting: one.setup, program: one.program, folder: "\(folder)/\(one.setup.label)/\(number)",
        processors: processors,
        place: ServerPlace(port: ports[count + number], peerPorts: Array(ports[..<count]), number: number))
    }
    for member in members { try member.waitUntilReady() }
  }

  var name: ServerName { members[0].name }
  var label: String { members[0].label }
  var flags: [String] { members[0].flags }
  var isStrict: Bool? { members[0].isStrict }
  var configuration: String { "\(name.configuration), \(members.count) members on one disk, the \(role) is asked" }
  var lastWords: String { members.map(\.lastWords).joined(separator: "\n") }

  /// Looked for each time: under load another may have been elected.
  var address: Address { (members.first { $0.leads == (role == .leader) } ?? members[0]).address }

  func processorTime() throws -> UInt64? { try members.reduce(0) { try $0 + $1.processorNanoseconds() } }

  func stop() { for member in members { member.kill() } }
}

/// Where a server listens, and where all members of its cluster do for each other.
struct ServerPlace {
  let port: UInt16
  let peerPorts: [UInt16]
  var number = 0

  var clusterFlags: [String] {
    let urls = peerPorts.map { "http://127.0.0.1:\($0)" }
    return [
      "--name", "m\(number)", "--listen-peer-urls", urls[number], "--initial-advertise-peer-urls", urls[number],
      "--initial-cluster", urls.indices.map { "m\($0)=\(urls[$0])" }.joined(separator: ","),
    ]
  }
}
