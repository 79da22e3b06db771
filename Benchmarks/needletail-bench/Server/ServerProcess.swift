// A server under measurement: started on a free port in a folder of its own, on processors of its own where there are two or
// more, stopped and killed with the benchmark whatever happens.
import Foundation
import Glibc

final class ServerProcess {
  /// The measured user of a server with `auth`.
  static let user = Credentials("bench:" + String(UInt64.random(in: 1 << 63...UInt64.max), radix: 36))

  let name: ServerName
  let label: String
  let port: UInt16
  var address: Address { .loopback(port) }
  /// Without a token.
  let access: ServerAccess
  private let command: [String]
  private let flags: [String]
  private let memory: MemoryGroup?
  private let folder: String
  private var log: String { folder + "/log" }
  private var process = Process()
  /// CPU time of the processes before the current one.
  private var earlier_ns: UInt64 = 0

  /// `processors`: a list as taskset's, or nil for no pinning.
  convenience init(_ setup: Setup<ServerName>, program: String, folder: String, processors: String?) throws {
    let ports = try Self.freePorts(2)
    try self.init(
      starting: setup, program: program, folder: folder, processors: processors,
      place: ServerPlace(port: ports[0], peerPorts: [ports[1]]))
    try waitUntilReady()
  }

  /// Does not wait until it is ready.
  init(starting setup: Setup<ServerName>, program: String, folder: String, processors: String?, place: ServerPlace)
    throws
  {
    var setup = setup
    setup.server.tls = setup.server.tls || setup.hasCertificateFlags
    (name, label, flags, port, self.folder) = (setup.base, setup.label, setup.words, place.port, folder)
    access = ServerAccess(
      name: name, addresses: [.loopback(port)], tls: try setup.server.clientPolicy(),
      isSerializable: setup.server.reads == .serializable, user: name.isRedis && setup.server.auth ? Self.user : nil)
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    memory = try setup.server.memory.map { try MemoryGroup(name: "\(place.port)", bytes: $0) }
    var command = ["setpriv", "--pdeathsig", "KILL"] + (memory?.launcher ?? [])
    if let processors { command += ["taskset", "-c", processors] }
    self.command = try command + setup.wrapper + [program] + Self.arguments(setup, place, folder: folder) + setup.words
    try start()
  }

  deinit { stop() }

  private static func arguments(_ setup: Setup<ServerName>, _ place: ServerPlace, folder: String) throws -> [String] {
    let (port, isSecure) = ("\(place.port)", setup.server.tls)
    let files = isSecure && !setup.hasCertificateFlags ? try makeCertificate(in: folder) : nil
    switch setup.base {
    case .floor:
      return ["floor", "--port", port, "--key-bytes", "\(Record.keyLength)", "--value-bytes", "\(Record.valueLength)"]
    case .redis, .valkey:
      var words = [
        "--bind", "127.0.0.1", "--dir", folder, "--save", "", "--appendonly", "yes", "--appendfsync", "always",
      ]
      words += isSecure ? ["--port", "0", "--tls-port", port, "--tls-auth-clients", "no"] : ["--port", port]
      if let files { words += ["--tls-cert-file", files.certificate, "--tls-key-file", files.key] }
      if setup.server.auth { words += ["--user", user.name, "on", ">" + (user.password ?? ""), "~*", "+@all"] }
      return words + ["--daemonize", "no"]
    case .needletail, .needletailGRPC, .etcd, .etcd2:
      let url = "\(isSecure ? "https" : "http")://127.0.0.1:\(port)"
      var words = ["--data-dir", folder + "/data", "--listen-client-urls", url, "--advertise-client-urls", url]
      words += ["--quota-backend-bytes", setup.base.isOurs ? "-1" : "\(8 << 30)"]
      if let files { words += ["--cert-file", files.certificate, "--key-file", files.key] }
      return words + (place.peerPorts.count > 1 || !setup.base.isOurs ? place.clusterFlags : [])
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

  /// Call on the main thread: the server is killed when the thread that started it ends.
  func start() throws {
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

  static func freePorts(_ count: Int) throws -> [UInt16] {
    var ports: Set<UInt16> = []
    while ports.count < count { ports.insert(try freePort()) }
    return Array(ports)
  }

  var isRunning: Bool { process.isRunning }

  func waitUntilReady() throws {
    let deadline = nanoseconds() + 60_000_000_000
    while nanoseconds() < deadline {
      guard process.isRunning else { throw BenchError("\(label) exited during startup:\n\(lastWords)") }
      if isReady { return }
      usleep(1_000)
    }
    throw BenchError("\(label) was not ready within 60 s:\n\(lastWords)")
  }

  private var isReady: Bool {
    if name.isRedis { return (try? ServerConnection<RedisWire>(access, address, depth: 1)) != nil }
    if name == .floor { return (try? Channel(address)) != nil }
    return (try? access.page("/health"))?.contains("\"health\":\"true\"") == true
  }

  var leads: Bool { isRunning && (try? access.page("/metrics"))?.contains("etcd_server_is_leader 1") == true }

  /// The server's warnings that name one of the configuration's flags, such as one that it ignores.
  var flagWarnings: [String] {
    let names = flags.filter { $0.hasPrefix("-") }.map { $0.drop { $0 == "-" }.prefix { $0 != "=" } }
    let lines = ((try? String(contentsOfFile: log, encoding: .utf8)) ?? "").split(separator: "\n").map(String.init)
    return lines.filter { line in line.lowercased().contains("warn") && names.contains { line.contains($0) } }
  }

  /// Call while the server is stopped.
  func evictFiles() { syncFiles(below: folder, evicts: true) }

  /// Zero after the process has exited.
  var footprint: Footprint { Footprint(of: process.processIdentifier) }

  /// The end of what the server said.
  var lastWords: String {
    let text = (try? String(contentsOfFile: log, encoding: .utf8)) ?? ""
    let lines = text.split(separator: "\n")
    // Why it refuses its flags stands before all that it says of them.
    let reason = lines.prefix { !$0.lowercased().hasPrefix("usage") }
    return (reason.isEmpty ? lines[...] : reason).suffix(10).joined(separator: "\n")
  }

  /// User and system time of all the server's threads so far, in ns.
  func processorNanoseconds() throws -> UInt64 {
    guard process.isRunning else { return earlier_ns }
    guard let used = ProcessorTime.of(process: process.processIdentifier) else {
      throw BenchError("cannot read the CPU time of process \(process.processIdentifier)")
    }
    return earlier_ns + used
  }

  var processIdentifier: Int32 { process.processIdentifier }

  /// At once, without a word.
  func kill() {
    guard process.isRunning else { return }
    earlier_ns = (try? processorNanoseconds()) ?? earlier_ns
    Glibc.kill(process.processIdentifier, SIGKILL)
    process.waitUntilExit()
  }

  func stop() {
    guard process.isRunning else { return }
    process.terminate()
    for _ in 0..<500 where process.isRunning { usleep(10_000) }
    kill()
    process.waitUntilExit()
  }
}
