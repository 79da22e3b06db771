// The flags that every command takes, and their environment variables.

import Glibc
import NeedletailClient
import NeedletailGRPCClient

/// The values of --write-out, except protobuf.
enum OutputFormat: String {
  case simple, json, fields, table
}

struct GlobalOptions {
  static let flags: [Flag] = [
    Flag(.endpoints, value: "LIST", "comma-separated host:port or unix:/path (default: 127.0.0.1:2379)"),
    Flag(
      .writeOut, short: "w", value: "FORMAT",
      "output format: simple, json, fields, table or protobuf (default: simple)"),
    Flag(.hex, "print byte strings in hexadecimal, or IDs with member -w json"),
    Flag(.dialTimeout, value: "DURATION", "connection timeout; 0s uses --command-timeout (default: 2s)"),
    Flag(.commandTimeout, value: "DURATION", "total timeout of a request (default: 5s)"),
    Flag(.maxRequestBytes, value: "N", "maximum size of a request (default: the server's limit; 2 MiB with etcd)"),
    Flag(.maxRecvBytes, value: "N", "maximum size of a response (default: 2 GiB)"),
    Flag(.debug, "accepted for compatibility; has no effect"),
    Flag(.keepaliveTime, value: "DURATION", "accepted for compatibility; has no effect"),
    Flag(.keepaliveTimeout, value: "DURATION", "accepted for compatibility; has no effect"),
    Flag(.cacert, value: "FILE", "CA certificates that verify the servers; enables TLS"),
    Flag(.cert, value: "FILE", "client certificate for TLS"),
    Flag(.key, value: "FILE", "private key of --cert"),
    Flag(.insecureTransport, "use plaintext if neither a scheme nor a certificate is given (default: true)"),
    Flag(.insecureSkipTLSVerify, "do not verify server certificates; use only for tests"),
    Flag(.user, value: "NAME[:PASSWORD]", "user for authentication; prompts if no password is given"),
    Flag(.password, value: "PASSWORD", "password for authentication; --user is then only the name"),
    Flag(.authJWTToken, value: "TOKEN", "authenticate with this token instead of --user"),
    Flag(.discoverySRV, short: "d", value: "DOMAIN", "domain whose DNS SRV records list the endpoints"),
    Flag(.discoverySRVName, value: "NAME", "suffix of the DNS SRV service name used by --discovery-srv"),
    Flag(.insecureDiscovery, "accept SRV records of endpoints without TLS (default: true)"),
    Flag(.help, short: "h", "show this help"),
  ]

  let endpoints: [Endpoint]
  let security: Security
  private let identity: ClientIdentity?
  let format: OutputFormat
  /// Responses are written as raw protobuf, and `format` does not apply.
  let isProtobuf: Bool
  let hex: Bool
  let dialTimeout: Duration
  let commandTimeout: Duration
  let limits: MessageLimits

  /// `protobuf`: whether the command supports protobuf output. `connects`: whether it contacts a server.
  init(_ given: ParsedLine, protobuf: Bool = false, connects: Bool = true) throws(Failure) {
    var line = given
    for flag in GlobalOptions.flags where flag.name != .help && given.bytes(flag.name) == nil {
      let name = "ETCDCTL_" + flag.name.rawValue.uppercased().map { $0 == "-" ? "_" : $0 }
      if let value = getenv(name), value.pointee != 0 {
        try line.set(flag, [UInt8](UnsafeRawBufferPointer(start: value, count: strlen(value))))
      }
    }
    security = try Security(line)
    let list = try GlobalOptions.discovered(line) ?? line.text(.endpoints) ?? "127.0.0.1:2379"
    let plain: [Endpoint]
    do { plain = try Endpoint.list(list) } catch { throw .client(error) }
    let formatName = line.text(.writeOut) ?? "simple"
    isProtobuf = formatName == "protobuf"
    guard protobuf || !isProtobuf else { throw .feature("protobuf not supported as output format") }
    guard let format = isProtobuf ? .simple : OutputFormat(rawValue: formatName) else {
      throw .feature("unsupported output format")
    }
    self.format = format
    hex = line.isOn(.hex)
    commandTimeout = try line.duration(.commandTimeout) ?? .seconds(5)
    let dialTimeout = try line.duration(.dialTimeout) ?? .seconds(2)
    self.dialTimeout = dialTimeout == .zero ? commandTimeout : dialTimeout
    _ = try (line.duration(.keepaliveTime), line.duration(.keepaliveTimeout))
    let limits = try GlobalOptions.limits(line)
    self.limits = limits
    // This comes last because it may prompt for a password.
    let identity = connects ? try Caller.identity(line) : nil
    self.identity = identity
    endpoints = GlobalOptions.prepare(plain, identity, security, limits)
  }

  private static func prepare(
    _ endpoints: [Endpoint], _ identity: ClientIdentity?, _ security: Security, _ limits: MessageLimits
  ) -> [Endpoint] {
    security.secure(endpoints).map { $0.called(by: identity).limited(to: limits).fallingBack(to: GRPCTranslator.self) }
  }

  /// A value below 1 selects the default. The error and its exit status are etcdctl's.
  private static func limits(_ line: ParsedLine) throws(Failure) -> MessageLimits {
    var limits = MessageLimits()
    if let bytes = try line.number(.maxRequestBytes), bytes > 0 { limits.requestBytesMax = Int(clamping: bytes) }
    if let bytes = try line.number(.maxRecvBytes), bytes > 0 { limits.responseBytesMax = Int(clamping: bytes) }
    if let request = limits.requestBytesMax, let response = limits.responseBytesMax, request > response {
      throw .message(
        "gRPC message recv limit (\(response) bytes) must be greater than send limit (\(request) bytes)",
        status: ExitStatus.badConnection)
    }
    return limits
  }

  /// The endpoints in the domain's SRV records. Nil without --discovery-srv, or if all of them are ignored as insecure.
  private static func discovered(_ line: ParsedLine) throws(Failure) -> String? {
    guard let domain = line.text(.discoverySRV), !domain.isEmpty else { return nil }
    let found = try ServiceDiscovery.endpoints(of: domain, suffix: line.text(.discoverySRVName) ?? "")
    guard line.text(.insecureDiscovery) == "false" else { return found.joined(separator: ",") }
    for endpoint in found where endpoint.hasPrefix("http://") {
      printError("ignoring discovered insecure endpoint \"\(endpoint)\"")
    }
    let secure = found.filter { !$0.hasPrefix("http://") }
    return secure.isEmpty ? nil : secure.joined(separator: ",")
  }

  func makeClient() -> BlockingClient { makeClient(ready: endpoints) }

  /// Creates a client for other endpoints. They may belong to another cluster, so it takes its own credentials and TLS
  /// settings.
  func makeClient(of others: [Endpoint], as identity: ClientIdentity?, _ security: Security) -> BlockingClient {
    makeClient(ready: GlobalOptions.prepare(others, identity, security, limits))
  }

  /// Creates a client for endpoints that already have their TLS settings and credentials.
  func makeClient(ready endpoints: [Endpoint]) -> BlockingClient {
    var options = DispatcherOptions()
    options.dialTimeout = dialTimeout
    return BlockingClient(endpoints, timeout: commandTimeout, options: options)
  }

  /// Creates one of many clients that are spread evenly over the endpoints. Each stays on its endpoint while that is
  /// healthy.
  func makeClient(number: Int) -> BlockingClient {
    var options = DispatcherOptions()
    options.dialTimeout = dialTimeout
    options.startIndex = number
    options.takesTurns = false
    return BlockingClient(endpoints, timeout: commandTimeout, options: options)
  }

  /// Creates a client for the given endpoints or, with --cluster, for all members of their cluster.
  func makeClient(forAll line: ParsedLine) throws(Failure) -> BlockingClient {
    let client = makeClient()
    guard line.isOn(.cluster) else { return client }
    do {
      // The read is serializable because operators most need this command when the cluster has no leader.
      let urls = try client.members(linearizable: false).members.flatMap(\.clientURLs)
      return makeClient(of: try Endpoint.list(urls.joined(separator: ",")), as: identity, security)
    } catch {
      throw .client(error)
    }
  }

  /// Writes the last response as raw protobuf if that format is selected, and returns whether it is.
  func printsProtobuf(of client: BlockingClient) -> Bool {
    if isProtobuf { StandardOutput.write { out in client.response.withUnsafeBytes { out.append($0) } } }
    return isProtobuf
  }

  /// Whether `token` is a global flag whose value is the next token.
  static func takesNextToken(_ token: [UInt8]) -> Bool {
    let text = String(decoding: token, as: UTF8.self)
    return flags.contains { flag in
      !flag.isToggle && (text == "--\(flag.name)" || flag.short.map { text == "-\($0)" } ?? false)
    }
  }
}
