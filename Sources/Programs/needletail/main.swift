// The server's entry point. It behaves the same under the name etcd, except that --version prints etcd's line first.
import CArguments
import CNeedletail
import Glibc
import Logging
import NeedletailCommit
import NeedletailSubcommands
import NeedletailSystem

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

/// Swift replaces invalid bytes, so such a path would name another file.
func requireUTF8Arguments() throws(FlagError) {
  for argument in (1..<nt_argument_count()).compactMap({ nt_argument($0) })
  where String(validatingCString: argument) == nil {
    throw FlagError(
      description: "'\(String(cString: argument))' is not UTF-8: use a relative path or a symbolic link instead")
  }
}

func start() throws(FlagError) -> Int32 {
  let words = (0..<nt_argument_count()).compactMap { at in nt_argument(at).map { String(cString: $0) } }
  let arguments = Array(words.dropFirst())
  if let group = DatabaseCommand.Group.all.first(where: { $0.word == arguments.first }) {
    try requireUTF8Arguments()
    Termination.enableForInit()
    return group.run(Array(arguments.dropFirst()))
  }
  if arguments.first == LocalCluster.command.name {
    return LocalCluster.command.run(Array(arguments.dropFirst()), behind: "needletail")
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
