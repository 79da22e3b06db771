// DNS SRV discovery, with intact, truncated and corrupted responses.

import Glibc
import NeedletailNames
import NeedletailSystem
import TestSupport
import Testing

@testable import needletailctl

private func number(_ value: Int) -> [UInt8] { [UInt8(value >> 8), UInt8(value & 255)] }

private func name(_ text: String) -> [UInt8] {
  text.split(separator: ".").flatMap { [UInt8($0.utf8.count)] + Array($0.utf8) } + [0]
}

/// A DNS response to `question` that lists the servers.
private func answer(to question: [UInt8], _ servers: [(priority: Int, port: Int, host: String)]) -> [UInt8] {
  var message = number(7) + number(0x8180) + number(1) + number(servers.count) + number(0) + number(0)
  message += question + number(33) + number(1)
  for server in servers {
    let target = name(server.host)
    message += number(0xc00c) + number(33) + number(1) + number(0) + number(60) + number(6 + target.count)
    message += number(server.priority) + number(1) + number(server.port) + target
  }
  return message
}

@Suite struct ServiceDiscoveryTests {
  private let question = name("_etcd-client._tcp.example.test")

  @Test func srvResponsesAreSortedByPriorityAndMalformedOnesRejected() {
    let message = answer(to: question, [(20, 2380, "b.example.test"), (10, 2379, "a.example.test")])
    let servers = ServiceRecords.servers(in: message)
    #expect(servers?.map(\.host) == ["a.example.test", "b.example.test"] && servers?.map(\.port) == [2379, 2380])
    #expect(ServiceRecords.servers(in: answer(to: question, [])) == [])
    for count in 1..<message.count {
      #expect(ServiceRecords.servers(in: Array(message[..<count])) == nil, "cut at \(count)")
    }
    // A compression pointer that points to itself.
    var loop = answer(to: question, [])
    loop[12...13] = [0xc0, 12]
    #expect(ServiceRecords.servers(in: loop) == nil)
    var random = SeededGenerator(3)
    for _ in 0..<20_000 {
      var changed = message
      for _ in 0...random.below(3) { changed[random.below(changed.count)] = UInt8(truncatingIfNeeded: random.next()) }
      _ = ServiceRecords.servers(in: changed)
    }
  }

  @Test func discoveryQueriesTheSRVRecordsOfBothTLSAndPlaintextEndpoints() throws {
    var asked: [String] = []
    let found = try ServiceDiscovery.endpoints(of: "example.test", suffix: "blue") { name in
      asked.append(name)
      return answer(to: question, [(1, 2379, name.contains("ssl") ? "s.example.test" : "p.example.test")])
    }
    #expect(asked == ["_etcd-client-ssl-blue._tcp.example.test", "_etcd-client-blue._tcp.example.test"])
    #expect(found == ["https://s.example.test:2379", "http://p.example.test:2379"])
    do throws(Failure) {
      _ = try ServiceDiscovery.endpoints(of: "example.test", suffix: "") { $0.contains("ssl") ? nil : [] }
      Issue.record("it found servers")
    } catch {
      #expect(error.status == ExitStatus.badConnection)
    }
  }

  /// The test runs its own DNS server.
  @Test func anSRVQueryOverUDPReturnsTheServersRecords() throws {
    let server = socket(AF_INET, Int32(SOCK_DGRAM.rawValue), 0)
    defer { close(server) }
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_addr.s_addr = UInt32(0x7f00_0001).bigEndian
    var size = socklen_t(MemoryLayout<sockaddr_in>.size)
    withUnsafeMutableBytes(of: &address) { bytes in
      let address = bytes.assumingMemoryBound(to: sockaddr.self).baseAddress!
      _ = bind(server, address, size)
      _ = getsockname(server, address, &size)
    }
    let thread = try NeedletailSystem.Thread("names") {
      var request = [UInt8](repeating: 0, count: 512)
      var peer = sockaddr_storage()
      var size = socklen_t(MemoryLayout<sockaddr_storage>.size)
      withUnsafeMutableBytes(of: &peer) { bytes in
        let peer = bytes.assumingMemoryBound(to: sockaddr.self).baseAddress!
        let count = recvfrom(server, &request, request.count, 0, peer, &size)
        guard count > 16 else { return }
        var reply = answer(to: Array(request[12..<(request[12...].firstIndex(of: 0)! + 1)]), [(1, 5, "h.example.test")])
        reply[0...1] = request[0...1]
        _ = sendto(server, reply, reply.count, 0, peer, size)
      }
    }
    let reply = ServiceRecords.ask("_etcd-client._tcp.example.test.", port: UInt16(bigEndian: address.sin_port))
    thread.join()
    #expect(reply.flatMap(ServiceRecords.servers)?.map(\.host) == ["h.example.test"])
  }
}
