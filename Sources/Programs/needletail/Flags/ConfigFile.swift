// Reads etcd's YAML configuration file with libyaml. The file maps flag names to values, with nested mappings for TLS
// and a few other options.
//
// Yams wraps the same parser, but links Foundation. That more than doubles the startup time and adds 9 MiB of memory,
// even without a configuration file.
import NeedletailYAML
import NeedletailSystem

struct ConfigFile: Equatable {
  /// Flag names and values, in the file's order.
  private(set) var settings: [Setting] = []
  /// Keys whose values no flag can take, such as mappings.
  private(set) var structuredKeys: [String] = []
  /// The keys of the two security sections whose values are neither false nor empty.
  private(set) var securityKeys: [SecurityKey] = []
  /// Where a second YAML document starts. It has no effect.
  private(set) var secondDocumentLine: Int?

  struct Setting: Equatable {
    let name: String
    let value: String
  }

  struct SecurityKey: Equatable {
    /// As the file spells it, with its section.
    let path: String
    /// The name under which it is among the settings.
    let flag: String
    let isAboutPeers: Bool
  }

  /// What data-dir, data_dir and dataDir have in common.
  static func letters(_ name: String) -> String { name.lowercased().filter(\.isLetter) }

  static let bytesMax = 1 << 20

  /// Converts a YAML 1.1 boolean, which etcd accepts, to "true" or "false". Returns any other value unchanged.
  static func switchText(_ value: String) -> String {
    switch value {
    case "y", "Y", "yes", "Yes", "YES", "on", "On", "ON": "true"
    case "n", "N", "no", "No", "NO", "off", "Off", "OFF": "false"
    default: value
    }
  }

  init(path: String) throws(FlagError) {
    let bytes: [UInt8]
    do { bytes = try File<SystemError>(path).readAll(mebibytes: Self.bytesMax >> 20) } catch {
      throw FlagError(description: "error verifying flags, open \(path): \(error.reason). See 'etcd --help'.")
    }
    do { try self.init(bytes) } catch {
      throw FlagError(description: "error verifying flags, \(path): \(error.description). See 'etcd --help'.")
    }
  }

  init(_ text: [UInt8]) throws(FlagError) {
    let document: YAMLNode?
    var ignored: Int?
    do { document = try YAMLNode.parse(text) { ignored = $0 } } catch {
      throw FlagError(description: error.description)
    }
    secondDocumentLine = ignored
    guard let root = document else { return }
    guard case .mapping(let pairs) = root else {
      throw FlagError(description: "the file contains no mapping of flag names to values")
    }
    for pair in pairs {
      noteSecurityKeys(in: pair.name, pair.node)
      // etcd matches keys without regard to case.
      switch (pair.name.lowercased(), pair.node) {
      case ("client-transport-security", .mapping(let security)):
        for pair in security { add(ConfigFile.flag(pair.name.lowercased(), of: "client"), pair.node) }
      case ("peer-transport-security", .mapping(let security)):
        for pair in security { add(ConfigFile.flag(pair.name.lowercased(), of: "peer"), pair.node) }
      case ("socket-options", .mapping(let options)):
        for pair in options { add("socket-" + pair.name.lowercased(), pair.node) }
      case ("discovery-config", .mapping(let options)):
        for pair in options {
          let name = pair.name.lowercased()
          add(name.hasPrefix("discovery-") ? name : "discovery-" + name, pair.node)
        }
      default: add(pair.name.lowercased(), pair.node)
      }
    }
  }

  /// A section that is misspelled or is no mapping counts as one key, because all of it is ignored.
  private mutating func noteSecurityKeys(in section: String, _ node: YAMLNode) {
    let name = section.lowercased()
    guard let side = ["client", "peer"].first(where: { Self.letters(name) == $0 + "transportsecurity" }) else {
      return
    }
    var keys = [(path: section, flag: name, node: node)]
    if case .mapping(let pairs) = node, name == side + "-transport-security" {
      keys = pairs.map { ("\(section).\($0.name)", Self.flag($0.name.lowercased(), of: side), $0.node) }
    }
    securityKeys += keys.filter { !Self.isOff($0.node) }.map {
      SecurityKey(path: $0.path, flag: $0.flag, isAboutPeers: side == "peer")
    }
  }

  private static func isOff(_ node: YAMLNode) -> Bool {
    switch node {
    case .scalar(let text): ["", "false", "0"].contains(switchText(text ?? "").lowercased())
    case .sequence(let parts): parts.allSatisfy(isOff)
    case .mapping(let pairs): pairs.allSatisfy { isOff($0.node) }
    }
  }

  /// The flag name for a key of client-transport-security or peer-transport-security.
  private static func flag(_ name: String, of side: String) -> String {
    switch name {
    case "allowed-cn", "allowed-hostname": "\(side)-cert-\(name)"
    case "crl-file": "\(side)-\(name)"
    default: side == "peer" ? "peer-" + name : name
    }
  }

  /// A sequence becomes a comma-separated list.
  private mutating func add(_ name: String, _ node: YAMLNode) {
    switch node {
    case .scalar(nil): break
    case .scalar(let text?): settings.append(Setting(name: name, value: text))
    case .sequence(let parts):
      var texts: [String] = []
      for part in parts {
        guard case .scalar(let text) = part else { return structuredKeys.append(name) }
        texts.append(text ?? "")
      }
      settings.append(Setting(name: name, value: texts.joined(separator: ",")))
    case .mapping: structuredKeys.append(name)
    }
  }
}
