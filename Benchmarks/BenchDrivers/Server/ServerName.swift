// The servers that the benchmark knows, and the settings of one configuration.
import Foundation
import NeedletailTLS
import NeedletailSystem

package enum ServerName: String, CaseIterable {
  case needletail
  case needletailGRPC = "needletail-grpc"
  /// A member and a replica with `--local-reads`. See LocalReader.swift.
  case needletailLocal = "needletail-local"
  case redis, valkey, etcd
  /// A second etcd binary, given with `--etcd2`.
  case etcd2
  /// See FloorCommand.swift.
  case floor

  package var isNeedletailSystem: Bool { self == .needletail || self == .needletailGRPC || self == .needletailLocal }
  package var isRedis: Bool { self == .redis || self == .valkey }
  /// The server has clusters, users with roles, ordered keys and two levels of read consistency.
  package var isEtcdCompatible: Bool { !isRedis && self != .floor }

  /// The protocol of all requests that use a socket.
  package var protocolName: String {
    isRedis ? "resp" : [.needletail, .needletailLocal, .floor].contains(self) ? "native" : "grpc"
  }

  package var configuration: String {
    switch self {
    case .needletail, .needletailGRPC, .needletailLocal: "defaults but no quota, durable puts"
    case .redis, .valkey: "appendonly yes, appendfsync always, save none, auto-aof-rewrite-percentage 0"
    case .etcd, .etcd2: "defaults but a quota of 8 GiB, durable puts"
    case .floor: "one epoll thread that responds with a constant"
    }
  }

  /// The binary to start. By default, needletail is next to this binary, and comparison systems are in PATH.
  package func program(_ asked: String?) throws -> String {
    let own = (try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")) ?? "./needletail-bench"
    let name =
      switch self {
      case .needletail, .needletailGRPC, .needletailLocal:
        asked ?? (own as NSString).deletingLastPathComponent + "/needletail"
      case .redis, .valkey: asked ?? rawValue + "-server"
      case .etcd, .etcd2: asked ?? "etcd"
      case .floor: asked ?? own
      }
    let folders = (ProcessInfo.processInfo.environment["PATH"] ?? "").split(separator: ":")
    let paths = name.contains("/") ? [name] : folders.map { $0 + "/" + name }
    guard let path = paths.first(where: { Glibc.access($0, X_OK) == 0 }) else {
      throw BenchError("\(rawValue): cannot find the binary \(name)" + (name.contains("/") ? "" : " in PATH"))
    }
    return path
  }
}

package struct ServerOptions: Sendable {
  package enum Reads: String, CaseIterable {
    case linearizable, serializable
  }

  package enum Socket: String, CaseIterable {
    case tcp, unix
  }

  package var topology = Topology()
  /// The Needletail read replicas between the clients and the members.
  package var replicas = 0
  package var endpoint = MemberChoice.leader
  package var reads = Reads.linearizable
  /// How the measured clients connect.
  package var socket = Socket.tcp
  package var tls = false
  package var auth = false
  /// The cgroup's limit in bytes, for each member and replica.
  package var memory: Int?
  /// The endpoints of a server that is already running; empty for one that the benchmark starts.
  package var target: [Address] = []
  package var user: Credentials?
  package var cacert: String?
  package var cert: String?
  package var key: String?
  package var skipsVerification = false
  package var maxWriteBytes: Int?

  package var members: Int { topology.members }
  package var isTarget: Bool { !target.isEmpty }

  /// The certificate of a server that the benchmark has started is not verified.
  func clientPolicy() throws -> TLSPolicy? {
    guard tls else { return nil }
    var options = TLSOptions(.client)
    options.trusted = cacert.map { TLSFile(flag: "cacert", path: $0) }
    options.certificate = cert.map { TLSFile(flag: "cert", path: $0) }
    options.key = key.map { TLSFile(flag: "key", path: $0) }
    options.verifies = isTarget && !skipsVerification
    return try TLSPolicy(options)
  }
}

extension Setup<ServerName> {
  /// Whether the flags give the server a certificate. The benchmark then uses TLS, because the server would still serve
  /// plaintext on an http:// address.
  package var hasCertificateFlags: Bool {
    words.contains { word in
      let name = word.drop { $0 == "-" }.prefix { $0 != "=" }
      return word.hasPrefix("-") && ["cert-file", "auto-tls", "tls-cert-file"].contains(name)
        && !word.hasSuffix("=false")
    }
  }

  /// The effective settings, for `--dry-run` and for the check of `--resume`.
  package var summary: String {
    var parts = [
      server.isTarget
        ? "\(base.protocolName) at " + server.target.map(\.description).joined(separator: ",") : base.rawValue
    ]
    if !words.isEmpty { parts.append(words.joined(separator: " ")) }
    if let program { parts.append("program \(program)") }
    if let directory { parts.append("dir \(directory)") }
    if !wrapper.isEmpty { parts.append("under " + wrapper.joined(separator: " ")) }
    if server.members > 1 { parts.append("\(server.topology.summary), endpoint \(server.endpoint)") }
    if server.replicas > 0 { parts.append(counted("\(server.replicas)", "replica")) }
    if base.isEtcdCompatible { parts.append("\(server.reads) reads") }
    if server.socket == .unix { parts.append("Unix socket") }
    parts.append(server.tls ? "TLS" : "plaintext")
    if server.auth { parts.append(server.user.map { "user \($0)" } ?? "authenticated") }
    if let memory = server.memory { parts.append("\(readable(bytes: memory)) of memory") }
    if let most = server.maxWriteBytes { parts.append("at most \(readable(bytes: most)) written") }
    return parts.joined(separator: "; ")
  }
}
