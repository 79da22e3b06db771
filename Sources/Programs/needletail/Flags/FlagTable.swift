// All server flags by group: etcd's current and earlier flags, and Needletail's own.
//
// A row with a destination in `ServerOptions` needs no other code. A flag whose effect depends on other flags is a static
// member of `Flag`, and `Configuration` reads it from `FlagValues`.
import NeedletailYAML

struct FlagTable: Sendable {
  struct Group: Sendable {
    let title: String
    let flags: [Flag]
  }

  let groups: [Group]
  let flags: [Flag]
  private let byName: [String: Int]
  private let byVariable: [String: Int]

  init(_ groups: [Group]) {
    self.groups = groups
    let flags = groups.flatMap(\.flags)
    var byName: [String: Int] = [:]
    var byVariable: [String: Int] = [:]
    for (index, flag) in flags.enumerated() {
      for name in [flag.name] + flag.aliases {
        byName[name] = index
        byVariable[Flag.variable(name)] = index
      }
    }
    self.flags = flags
    self.byName = byName
    self.byVariable = byVariable
  }

  static let server = FlagTable([
    file, member, clustering, replica, security, auth, monitoring, logging, tuning, unsafe, own, past,
  ])

  /// Looks up a flag by its name or an alias.
  func flag(_ name: String) -> Flag? { byName[name].map { flags[$0] } }

  func flag(variable: String) -> Flag? { byVariable[variable].map { flags[$0] } }

  /// The closest flag name, to suggest for a misspelling.
  func nearest(_ name: String) -> String? {
    guard name.count >= 3, name.count <= 64 else { return nil }
    return NeedletailYAML.nearest(to: name, among: byName.keys, edits: max(1, name.count / 4))
  }

  static let usage = """
    Usage:

      needletail [flags]
        Start a server.

      needletail --version
        Show version information.

      needletail -h | --help
        Show all flags.

      needletail --config-file FILE
        Read all settings from a YAML file. As in etcd, other flags and environment variables are then ignored.

      needletail cluster
        Run a three-member test cluster on this machine; see needletail cluster --help.

      needletail db COMMAND …
        Check, dump, back up, compact or restore database files; see needletail db --help.

      needletail wal COMMAND …
        Check a write-ahead log, or truncate a corrupt one; see needletail wal --help.

    Each flag has an environment variable: ETCD_DATA_DIR sets --data-dir. The flag takes precedence.

    """

  var help: String {
    var text = FlagTable.usage
    for group in groups {
      text += "\n\(group.title):\n"
      for flag in group.flags {
        text += "  --\(flag.name) '\(flag.standard)'\n    \(flag.help)\n"
        if !flag.aliases.isEmpty { text += "    Also --" + flag.aliases.joined(separator: ", --") + ".\n" }
        switch flag.meaning {
        case .used: break
        case .idle(let why): text += "    Accepted, without effect: \(why).\n"
        case .refused(let why): text += "    Not supported: \(why).\n"
        }
      }
    }
    return text
  }
}
