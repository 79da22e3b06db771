// Parses etcdctl's command-line syntax. Flags can appear anywhere, as `--flag value`, `--flag=value`, `-w json`,
// `-wjson`, `-w=json`, `--switch` or `--switch=false`. Arguments that begin with a dash go after `--`.
//
// No library is used, for two reasons. Arguments are bytes, because a key need not be UTF-8. And a parser based on
// reflection takes longer to start than a put takes over the network.

import NeedletailMessages

/// A flag that a command takes.
struct Flag: Sendable {
  enum Kind: Sendable {
    /// On when present; `=false` turns it off.
    case toggle
    case value(placeholder: String)
  }

  let name: FlagName
  var short: Character?
  let kind: Kind
  let help: String

  init(_ name: FlagName, short: Character? = nil, _ help: String) {
    self.init(name, short: short, kind: .toggle, help)
  }

  init(_ name: FlagName, short: Character? = nil, value placeholder: String, _ help: String) {
    self.init(name, short: short, kind: .value(placeholder: placeholder), help)
  }

  private init(_ name: FlagName, short: Character?, kind: Kind, _ help: String) {
    self.name = name
    self.short = short
    self.kind = kind
    self.help = help
  }

  var isToggle: Bool { if case .toggle = kind { true } else { false } }
}

/// A parsed command line.
struct ParsedLine {
  /// The positional arguments, without the command words. They are bytes because keys and values are.
  var arguments: [[UInt8]] = []
  /// The number of arguments before `--`, or nil if there is no `--`.
  private(set) var separatorAt: Int?
  /// The values of the given flags, by name. The last occurrence wins. A toggle's value is "true" or "false".
  private(set) var texts: [FlagName: [UInt8]] = [:]

  mutating func markSeparator() { separatorAt = arguments.count }

  mutating func set(_ flag: Flag, _ text: [UInt8]) throws(Failure) {
    if flag.isToggle {
      guard let on = Bool(goSyntax: String(decoding: text, as: UTF8.self)) else {
        throw .badFlag(flag.name, text, "expected true or false")
      }
      texts[flag.name] = on ? Array("true".utf8) : Array("false".utf8)
    } else {
      texts[flag.name] = text
    }
  }

  func isOn(_ name: FlagName) -> Bool { texts[name].map { $0 == Array("true".utf8) } ?? false }
  func bytes(_ name: FlagName) -> [UInt8]? { texts[name] }
  func text(_ name: FlagName) -> String? { texts[name].map { String(decoding: $0, as: UTF8.self) } }

  /// A decimal number that fits 64 bits.
  func number(_ name: FlagName) throws(Failure) -> Int64? {
    guard let text = texts[name] else { return nil }
    guard let number = Int64(String(decoding: text, as: UTF8.self)) else {
      throw .badFlag(name, text, "expected an integer")
    }
    return number
  }

  /// A duration such as `500ms`, `5s`, `1m30s`.
  func duration(_ name: FlagName) throws(Failure) -> Duration? {
    guard let text = texts[name] else { return nil }
    guard let duration = DurationText.parse(text) else {
      throw .badFlag(name, text, "expected a duration with a unit, such as 500ms or 5s")
    }
    return duration
  }
}

extension Command {
  /// Parses the command's flags and arguments. `tokens` excludes the command words, but includes the flags before them.
  func parse(_ tokens: [[UInt8]]) throws(Failure) -> ParsedLine {
    var line = ParsedLine()
    var rest = tokens[...]
    while let token = rest.popFirst() {
      if token == Array("--".utf8) {
        line.markSeparator()
        line.arguments += rest
        break
      }
      if token.starts(with: Array("--".utf8)) {
        try takeLong(token, &rest, &line)
      } else if token.first == UInt8(ascii: "-"), token.count > 1 {
        try takeShort(token, &rest, &line)
      } else {
        line.arguments.append(token)
      }
    }
    return line
  }

  private func takeLong(
    _ token: [UInt8], _ rest: inout ArraySlice<[UInt8]>, _ line: inout ParsedLine
  ) throws(Failure) {
    let body = token.dropFirst(2)
    let equals = body.firstIndex(of: UInt8(ascii: "="))
    let name = String(decoding: body[..<(equals ?? body.endIndex)], as: UTF8.self)
    guard let flag = allFlags.first(where: { $0.name.rawValue == name }) else {
      throw .usage("unknown flag: --\(name)", self)
    }
    if let equals {
      try line.set(flag, Array(body[(equals + 1)...]))
    } else if flag.isToggle {
      try line.set(flag, Array("true".utf8))
    } else if let value = rest.popFirst() {
      try line.set(flag, value)
    } else {
      throw .usage("flag needs an argument: --\(name)", self)
    }
  }

  /// Parses a group of one-letter flags. Only the last may take a value.
  private func takeShort(
    _ token: [UInt8], _ rest: inout ArraySlice<[UInt8]>, _ line: inout ParsedLine
  ) throws(Failure) {
    var letters = token.dropFirst()
    while let letter = letters.popFirst() {
      let character = Character(Unicode.Scalar(letter))
      guard let flag = allFlags.first(where: { $0.short == character }) else {
        throw .usage("unknown shorthand flag: '\(character)' in \(String(decoding: token, as: UTF8.self))", self)
      }
      if flag.isToggle {
        try line.set(flag, Array("true".utf8))
        continue
      }
      if letters.first == UInt8(ascii: "=") { letters.removeFirst() }
      if !letters.isEmpty {
        try line.set(flag, Array(letters))
      } else if let value = rest.popFirst() {
        try line.set(flag, value)
      } else {
        throw .usage("flag needs an argument: '\(character)' in \(String(decoding: token, as: UTF8.self))", self)
      }
      return
    }
  }
}
