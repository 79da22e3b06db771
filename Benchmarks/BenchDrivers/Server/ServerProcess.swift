// One server process. It has a free port, its own directory and, with two or more CPUs, its own CPUs. It never outlives
// the benchmark.
import Foundation
import Glibc

package final class ServerProcess {
  /// The measured user of a server with `auth`.
  package static let user = Credentials("bench:" + String(UInt64.random(in: 1 << 63...UInt64.max), radix: 36))

  package let name: ServerName
  package let label: String
  let port: UInt16
  var address: Address { .loopback(port) }
  /// Where measured clients connect. Administration and replicas use TCP.
  let clientAddress: Address
  var dataDirectory: String { folder + "/data" }
  /// How a client reaches the server. It carries no auth token.
  let access: ServerAccess
  private let command: [String]
  private let flags: [String]
  private let isReplica: Bool
  private let memory: MemoryGroup?
  private let folder: String
  private let ownDataDirectory: String?
  /// Apart from `folder`, whose path may be too long for a Unix socket.
  private let socketDirectory: TemporaryDirectory?
  private var log: String { folder + "/log" }
  private var process = Process()
  /// The CPU time of this server's earlier processes, which were killed or restarted.
  private var earlier_ns: UInt64 = 0

  /// `processors` is a CPU list for taskset, or nil for no pinning.
  convenience init(_ setup: Setup<ServerName>, program: String, folder: String, processors: String?) throws {
    let ports = try Self.reservePorts(2)
    try self.init(
      starting: setup, program: program, folder: folder, processors: processors,
      place: MemberPorts(port: ports[0], peerPorts: [ports[1]]))
    try waitUntilReady()
  }

  /// Does not wait until the server is ready.
  init(starting setup: Setup<ServerName>, program: String, folder: String, processors: String?, place: MemberPorts)
    throws
  {
    try setup.rejectRedisSnapshot()
    var setup = setup
    setup.server.tls = setup.server.tls || setup.hasCertificateFlags
    (name, label, flags, port, self.folder) = (setup.base, setup.label, setup.words, place.port, folder)
    (isReplica, ownDataDirectory) = (place.isReplica, setup.ownDataDirectory)
    socketDirectory = setup.server.socket == .unix ? try TemporaryDirectory(in: nil) : nil
    let socket = socketDirectory.map { $0.path + "/socket" }
    clientAddress = try socket.map { try Address(path: $0) } ?? .loopback(port)
    access = ServerAccess(
      name: name, addresses: [.loopback(port)], tls: try setup.server.clientPolicy(),
      isSerializable: setup.server.reads == .serializable, user: name.isRedis && setup.server.auth ? Self.user : nil)
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    memory = try setup.server.memory.map { try MemoryGroup(name: "\(place.port)", bytes: $0) }
    var command = ["setpriv", "--pdeathsig", "KILL"] + (memory?.launcher ?? [])
    if let processors { command += ["taskset", "-c", processors] }
    let arguments = try Self.arguments(setup, place, folder: folder, socket: socket)
    self.command = command + setup.wrapper + [program] + arguments + setup.words
    try start()
  }

  deinit {
    stop()
    socketDirectory?.remove()
  }

  private static func arguments(_ setup: Setup<ServerName>, _ place: MemberPorts, folder: String, socket: String?)
    throws -> [String]
  {
    let (port, isSecure) = ("\(place.port)", setup.server.tls)
    let files = isSecure && !setup.hasCertificateFlags ? try makeCertificate(in: folder) : nil
    switch setup.base {
    case .floor:
      return ["floor", "--port", port, "--key-bytes", "\(Record.keyLength)", "--value-bytes", "\(Record.valueLength)"]
    case .redis, .valkey:
      var words = [
        "--bind", "127.0.0.1", "--dir", folder, "--save", "", "--appendonly", "yes", "--appendfsync", "always",
      ]
      // Loading would start a rewrite of the append-only file, which then competes with the measurement.
      words += ["--auto-aof-rewrite-percentage", "0"]
      words += isSecure ? ["--port", "0", "--tls-port", port, "--tls-auth-clients", "no"] : ["--port", port]
      if let files { words += ["--tls-cert-file", files.certificate, "--tls-key-file", files.key] }
      if setup.server.auth { words += ["--user", user.name, "on", ">" + (user.password ?? ""), "~*", "+@all"] }
      if let socket { words += ["--unixsocket", socket] }
      return words + ["--daemonize", "no"]
    case .needletail, .needletailGRPC, .needletailLocal, .etcd, .etcd2:
      let url = "\(isSecure ? "https" : "http")://127.0.0.1:\(port)"
      let listened = url + (socket.map { ",unix://" + $0 } ?? "")
      var words = ["--data-dir", folder + "/data", "--listen-client-urls", listened, "--advertise-client-urls", url]
      if !place.isReplica { words += ["--quota-backend-bytes", setup.base.isNeedletailSystem ? "-1" : "\(8 << 30)"] }
      if let files { words += ["--cert-file", files.certificate, "--key-file", files.key] }
      return words + (place.peerPorts.count > 1 || !setup.base.isNeedletailSystem ? place.clusterFlags : [])
    }
  }

  private static func makeCertificate(in folder: String) throws -> (certificate: String, key: String) {
    let files = (certificate: folder + "/tls.pem", key: folder + "/tls.key")
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -subj /CN=needletail-bench"
    let words = request.split(separator: " ").map(String.init) + ["-addext", "subjectAltName=IP:127.0.0.1"]
    _ = Machine.output("openssl", words + ["-keyout", files.key, "-out", files.certificate])
    guard FileManager.default.fileExists(atPath: files.certificate) else {
      throw BenchError("cannot create a certificate: 'tls' needs the openssl command")
    }
    return files
  }

  /// The generated certificate, in PEM format.
  func certificate() throws -> String { try String(contentsOfFile: folder + "/tls.pem", encoding: .utf8) }

  /// Call on the main thread: the server is killed when the thread that started it exits.
  package func start() throws {
    let descriptor = open(log, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o644)
    guard descriptor >= 0 else { throw BenchError("cannot write \(log)") }
    let output = FileHandle(fileDescriptor: descriptor, closeOnDealloc: true)
    process = Process()
    process.executableURL = URL(fileURLWithPath: "/usr/bin/env")
    process.arguments = command
    process.standardInput = FileHandle.nullDevice
    process.standardOutput = output
    process.standardError = output
    try process.run()
  }

  static func reservePorts(_ count: Int) throws -> [UInt16] { try (0..<count).map { _ in try reservePort() } }

  var isRunning: Bool { process.isRunning }
  var isOutOfMemory: Bool { memory?.hasKilled == true }

  func waitUntilReady() throws {
    // A new replica first copies all records.
    let seconds: UInt64 = isReplica ? 600 : 60
    let deadline = nanoseconds() + seconds * 1_000_000_000
    while nanoseconds() < deadline {
      if !process.isRunning, isOutOfMemory { throw OutOfMemory(label: label) }
      guard process.isRunning else { throw BenchError("\(label) exited during startup:\n\(logTail)") }
      if isReady { return }
      usleep(1_000)
    }
    throw BenchError("\(label) was not ready within \(seconds) s:\n\(logTail)")
  }

  private var isReady: Bool {
    if name.isRedis { return (try? ServerConnection<RedisWire>(access, address, depth: 1)) != nil }
    if name == .floor { return (try? Channel(address)) != nil }
    if isReplica { return (try? access.page("/readyz"))?.split(separator: " ").dropFirst().first == "200" }
    return (try? access.page("/health"))?.contains("\"health\":\"true\"") == true
  }

  var isLeader: Bool { tenure != nil }

  /// The number of leaders that this member has seen, if it is the leader now.
  var tenure: Int? {
    guard isRunning, let page = try? access.page("/metrics"), page.contains("etcd_server_is_leader 1") else {
      return nil
    }
    let name = "\netcd_server_leader_changes_seen_total "
    return page.range(of: name).flatMap { Int(page[$0.upperBound...].prefix(while: \.isNumber)) } ?? 0
  }

  /// The server's warnings that name one of the configuration's flags, such as one that it ignores.
  package var flagWarnings: [String] {
    let names = flags.filter { $0.hasPrefix("-") }.map { $0.drop { $0 == "-" }.prefix { $0 != "=" } }
    let lines = ((try? String(contentsOfFile: log, encoding: .utf8)) ?? "").split(separator: "\n").map(String.init)
    return lines.filter { line in line.lowercased().contains("warn") && names.contains { line.contains($0) } }
  }

  /// Call while the server is stopped.
  func evictFiles() { syncFiles(below: ownDataDirectory ?? folder, evicts: true) }

  /// Zero after the process has exited.
  package var footprint: Footprint { Footprint(withHugePagesOf: process.processIdentifier) }

  /// The end of the server's log.
  var logTail: String {
    let text = (try? String(contentsOfFile: log, encoding: .utf8)) ?? ""
    let lines = text.split(separator: "\n")
    // A server that rejects its flags prints the reason before its usage text.
    let reason = lines.prefix { !$0.lowercased().hasPrefix("usage") }
    return (reason.isEmpty ? lines[...] : reason).suffix(10).joined(separator: "\n")
  }

  /// User and system time of all the server's threads so far, in ns.
  func cpuNanoseconds() throws -> UInt64 {
    guard process.isRunning else { return earlier_ns }
    guard let used = CPUTime.of(process: process.processIdentifier) else {
      throw BenchError("cannot read the CPU time of process \(process.processIdentifier)")
    }
    return earlier_ns + used
  }

  var processIdentifier: Int32 { process.processIdentifier }

  /// Sends SIGKILL and waits for the exit.
  func kill() {
    guard process.isRunning else { return }
    earlier_ns = (try? cpuNanoseconds()) ?? earlier_ns
    Glibc.kill(process.processIdentifier, SIGKILL)
    process.waitUntilExit()
  }

  package func stop() {
    guard process.isRunning else { return }
    process.terminate()
    for _ in 0..<500 where process.isRunning { usleep(10_000) }
    kill()
    process.waitUntilExit()
  }
}
