// The server executable. Under the name etcd it is the same program: only its --version begins with etcd's line.
import CArguments
import CNeedletail
import Glibc
import Logging
import NeedletailCommit

func variables() -> [String: String] {
  var found: [String: String] = [:]
  var next = environ
  while let entry = next.pointee {
    next += 1
    let parts = String(cString: entry).split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
    if parts.count == 2 { found[String(parts[0])] = String(parts[1]) }
  }
  return found
}

func start() throws(FlagError) -> Int32 {
  let words = (0..<nt_argument_count()).compactMap { at in nt_argument(at).map { String(cString: $0) } }
  let arguments = Array(words.dropFirst())
  if let group = DatabaseCommand.Group.all.first(where: { $0.word == arguments.first }) {
    return group.run(Array(arguments.dropFirst()))
  }
  if arguments.first == TrialCluster.command.name {
    return TrialCluster.command.run(Array(arguments.dropFirst()), behind: "needletail")
  }
  if let mode = arguments.first, ["gateway", "grpc-proxy", "proxy"].contains(mode) {
    throw FlagError(
      description: "\(mode): this mode is not supported: there is no proxy, so connect clients to the members")
  }
  let flags = try FlagValues(arguments, environment: variables(), table: .server) {
    (path) throws(FlagError) in try ConfigFile(path: path)
  }
  if flags.wantsHelp {
    print(FlagTable.server.help, terminator: "")
    return 0
  }
  if flags.wantsVersion {
    print(Versions.text(startedAs: words.first ?? "") + "Git SHA: \(buildCommit())")
    return 0
  }
  CoreDumps.forbid(unless: variables())
  let configuration = try Configuration(flags)
  // Before the log is opened, because that may create a file.
  try EtcdDirectory.check(configuration)
  let logger = try configuration.log.start()
  if let path = flags.configFile {
    logger.info(
      """
      loaded server configuration, other configuration command line flags and environment variables will be ignored if \
      provided
      """, metadata: ["path": "\(path)"])
  }
  for warning in flags.warnings { warning.log(logger) }
  FileModes.check(configuration, logger)
  return ServerProcess(configuration: configuration, logger: logger).run()
}

_ = nt_report_unreadable_pages(4096)
do throws(FlagError) {
  exit(try start())
} catch {
  printError(error.description)
  if error.showsUsage { printError(FlagTable.usage) }
  exit(error.status)
}
