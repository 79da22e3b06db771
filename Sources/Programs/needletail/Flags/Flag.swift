// The definition of one flag: its names, type, default, help text and destination.

import NeedletailMessages

struct Flag: Sendable, Equatable, CustomStringConvertible {
  enum Kind: Sendable {
    case text
    case boolean
    case integer
    case duration
  }

  enum Meaning: Sendable {
    /// The flag takes effect.
    case used
    /// Accepted for compatibility with etcd, but without effect. A non-default value logs a warning.
    case idle(String)
    /// Requests behavior that the server does not provide, and that is unsafe to ignore. A non-default value is
    /// rejected.
    case refused(String)
  }

  struct Traits: OptionSet, Sendable {
    let rawValue: UInt8

    // Configuration generators for etcd write such values to mean "not set".
    static let defaultWhenEmpty = Traits(rawValue: 1)
    static let defaultWhenZero = Traits(rawValue: 2)
    static let defaultWhenNegative = Traits(rawValue: 4)
    /// The flag restricts access or detects corruption, so it is never ignored without a warning.
    static let safetyCritical = Traits(rawValue: 8)
    /// A replica rejects the flag.
    static let memberOnly = Traits(rawValue: 16)
  }

  /// Validates a given value, and writes it to the flag's destination.
  typealias Store = @Sendable (_ text: String, inout ServerOptions) throws(FlagError) -> Void

  let name: String
  /// The flag's names in other etcd releases.
  let aliases: [String]
  let kind: Kind
  /// The default value, as shown in the help.
  let standard: String
  let meaning: Meaning
  let help: String
  let traits: Traits
  /// Nil if the flag has no effect, or if `Configuration` combines it with other flags.
  let store: Store?

  init(
    _ name: String, _ kind: Kind, _ standard: String, aliases: [String] = [], _ meaning: Meaning, _ help: String,
    traits: Traits = [], store: Store? = nil
  ) {
    self.name = name
    self.aliases = aliases
    self.kind = kind
    self.standard = standard
    self.meaning = meaning
    self.help = help
    self.traits = traits
    self.store = store
  }

  init(
    _ name: String, _ kind: Kind, _ standard: String, aliases: [String] = [], _ help: String, traits: Traits = [],
    store: Store? = nil
  ) {
    self.init(name, kind, standard, aliases: aliases, .used, help, traits: traits, store: store)
  }

  init(_ name: String, isSwitch: Bool = false, _ help: String, traits: Traits = []) {
    self.init(name, isSwitch ? .boolean : .text, "", help, traits: traits)
  }

  static func == (left: Flag, right: Flag) -> Bool { left.name == right.name }

  /// The name with its dashes, for messages.
  var description: String { "--" + name }

  /// Whether the flag can be given without a value.
  var isSwitch: Bool { kind == .boolean }

  /// data-dir → ETCD_DATA_DIR.
  static func variable(_ name: String) -> String {
    "ETCD_" + String(name.map { $0 == "-" ? "_" : Character($0.uppercased()) })
  }

  /// Whether `text` is valid for this flag's type, by the rules of Go's flag package.
  func takes(_ text: String) -> Bool {
    switch kind {
    case .text: true
    case .boolean: Bool(goSyntax: text) != nil
    case .integer: Flag.integer(text) != nil
    case .duration: GoDuration(text) != nil
    }
  }

  func isDefaultValue(_ text: String) -> Bool {
    switch kind {
    case .text: text == standard
    case .boolean: Bool(goSyntax: text) == (Bool(goSyntax: standard) ?? false)
    case .integer: Flag.integer(text) == Flag.integer(standard)
    case .duration: GoDuration(text) == GoDuration(standard)
    }
  }

  /// Whether `text` means that the flag is not set.
  func isUnset(by text: String) -> Bool {
    let number = kind == .duration ? GoDuration(text).map { Int($0.nanoseconds) } : Flag.integer(text)
    guard let number else { return text.isEmpty && traits.contains(.defaultWhenEmpty) }
    return number <= 0 && traits.contains(number == 0 ? .defaultWhenZero : .defaultWhenNegative)
  }

  /// Decimal, or with the prefix 0x, 0o or 0b, with underscores between digits.
  static func integer(_ text: String) -> Int? {
    var digits = Substring(text)
    var sign = ""
    if let first = digits.first, first == "-" || first == "+" {
      sign = first == "-" ? "-" : ""
      digits = digits.dropFirst()
    }
    var radix = 10
    let start = digits.prefix(2).lowercased()
    if let (_, base) = [("0x", 16), ("0o", 8), ("0b", 2)].first(where: { $0.0 == start }) {
      radix = base
      digits = digits.dropFirst(2)
    }
    guard let first = digits.first, first != "_", first != "-", first != "+", digits.last != "_" else { return nil }
    return Int(sign + digits.filter { $0 != "_" }, radix: radix)
  }
}

/// An error in the command line, an environment variable or the configuration file.
struct FlagError: Error, CustomStringConvertible, Equatable {
  let description: String
  /// The exit status: 2 for syntax errors, as in Go's flag package, and 1 for validation errors, as in etcd.
  var status: Int32 = 1
  /// Whether to print the usage text after the error.
  var showsUsage = false
}
