// The servers that the benchmark knows, and the settings of one configuration.
import Foundation
import NeedletailTLS

enum ServerName: String, CaseIterable {
  case needletail
  case needletailGRPC = "needletail-grpc"
  case redis, valkey, etcd
  /// Another etcd, to be named with `--etcd2`.
  case etcd2
  /// See FloorCommand.swift.
  case floor

  var isOurs: Bool { self == .needletail || self == .needletailGRPC }
  var isRedis: Bool { self == .redis || self == .valkey }
  /// It has clusters, users with roles, ordered keys and two levels of consistency.
  var isEtcdCompatible: Bool { !isRedis && self != .floor }

  var face: String { isRedis ? "resp" : self == .needletail || self == .floor ? "native" : "grpc" }

  var configuration: String {
    switch self {
    case .needletail, .needletailGRPC: "defaults but no quota, durable puts"
    case .redis, .valkey: "appendonly yes, appendfsync always, save none"
    case .etcd, .etcd2: "defaults but a quota of 8 GiB, durable puts"
    case .floor: "one epoll thread that responds with a constant"
    }
  }

  /// The program to start: the one asked for, else Needletail's beside this one, and the others in PATH.
  func program(_ asked: String?) throws -> String {
    let own = (try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe")) ?? "./needletail-bench"
    let name =
      switch self {
      case .needletail, .needletailGRPC: asked ?? (own as NSString).deletingLastPathComponent + "/needletail"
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

struct ServerOptions: Sendable {
  enum Endpoint: String, CaseIterable {
    case leader, follower, all
  }

  enum Reads: String, CaseIterable {
    case linearizable, serializable
  }

  var members = 1
  var endpoint = Endpoint.leader
  var reads = Reads.linearizable
  var tls = false
  var auth = false
  /// The cgroup's limit in bytes, for each member.
  var memory: Int?
  /// The endpoints of a server that is already running; empty for one that the benchmark starts.
  var target: [Address] = []
  var user: Credentials?
  var cacert: String?
  var cert: String?
  var key: String?
  var skipsVerification = false
  var maxWriteBytes: Int?

  var isTarget: Bool { !target.isEmpty }

  /// A server that the benchmark has started needs no verification.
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
  /// The flags give the server a certificate. It would serve plaintext all the same on an http:// address.
  var hasCertificateFlags: Bool {
    words.contains { word in
      let name = word.drop { $0 == "-" }.prefix { $0 != "=" }
      return word.hasPrefix("-") && ["cert-file", "auto-tls", "tls-cert-file"].contains(name)
        && !word.hasSuffix("=false")
    }
  }

  /// The effective settings, for `--dry-run` and for telling runs apart.
  var summary: String {
    var parts = [
      server.isTarget ? "\(base.face) at " + server.target.map(\.description).joined(separator: ",") : base.rawValue
    ]
    if !words.isEmpty { parts.append(words.joined(separator: " ")) }
    if let program { parts.append("program \(program)") }
    if !wrapper.isEmpty { parts.append("under " + wrapper.joined(separator: " ")) }
    if server.members > 1 { parts.append("\(server.members) members, endpoint \(server.endpoint)") }
    if base.isEtcdCompatible { parts.append("\(server.reads) reads") }
    parts.append(server.tls ? "TLS" : "plaintext")
    if server.auth { parts.append(server.user.map { "user \($0)" } ?? "authenticated") }
    if let memory = server.memory { parts.append("\(readable(bytes: memory)) of memory") }
    if let most = server.maxWriteBytes { parts.append("at most \(readable(bytes: most)) written") }
    return parts.joined(separator: "; ")
  }
}
