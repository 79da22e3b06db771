// Generates help text from the tables that the parser uses.

extension Command {
  static let options = Command(
    words: ["options"], usage: "", summary: "Shows the global flags"
  ) { _ in StandardOutput.write(Help.globalFlags) }
}

enum Help {
  static var globalFlags: String { section("GLOBAL FLAGS:", GlobalOptions.flags) }

  static func overview(of commands: [Command]) -> String {
    var text = """
      NAME:
        needletailctl - A command line client for Needletail. It accepts etcdctl's commands and flags.

      USAGE:
        needletailctl <command> [arguments] [flags]

      VERSION:
        \(VersionCommand.number)

      COMMANDS:

      """
    let width = commands.map(\.name.count).max() ?? 0
    for command in commands {
      text += "  " + command.name.padded(to: width) + "  " + command.summary + "\n"
    }
    text += "\n" + globalFlags
    text += """

      Each global flag has an environment variable: ETCDCTL_DIAL_TIMEOUT sets --dial-timeout.
      Run 'needletailctl <command> --help' for a command's own flags.

      """
    return text
  }

  static func text(for command: Command) -> String {
    var text = "NAME:\n  \(command.name) - \(command.summary)\n\n"
    text += "USAGE:\n  needletailctl \(command.name) \(command.usage)"
    text += command.usage.isEmpty ? "[flags]\n" : " [flags]\n"
    if !command.details.isEmpty {
      let lines = command.details.split(separator: "\n", omittingEmptySubsequences: false)
      text += "\nDESCRIPTION:\n" + lines.map { $0.isEmpty ? "\n" : "  \($0)\n" }.joined()
    }
    if !command.flags.isEmpty { text += "\n" + section("FLAGS:", command.flags) }
    return text + "\n" + globalFlags
  }

  private static func section(_ title: String, _ flags: [Flag]) -> String {
    let width = flags.map { spelling($0).count }.max() ?? 0
    return title + "\n" + flags.map { "  " + spelling($0).padded(to: width) + "  " + $0.help + "\n" }.joined()
  }

  private static func spelling(_ flag: Flag) -> String {
    let short = flag.short.map { "-\($0), " } ?? "    "
    switch flag.kind {
    case .toggle: return "\(short)--\(flag.name)"
    case .value(let placeholder): return "\(short)--\(flag.name) \(placeholder)"
    }
  }
}
