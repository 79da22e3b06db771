// Flags that set one option each. The option's initial value is the flag's default, so a default stands in one place.
import NeedletailMessages

extension Flag {
  typealias Destination<Value> = any WritableKeyPath<ServerOptions, Value> & Sendable

  /// The destination receives the flag's value times `unit`. `standard` describes a default that is not constant.
  init<Value: BinaryInteger>(
    _ name: String, integer destination: Destination<Value>, in range: ClosedRange<Int>, unit: Int = 1,
    mustBe rule: (text: String, holds: @Sendable (Int) -> Bool)? = nil, standard: String? = nil, aliases: [String] = [],
    _ help: String, traits: Traits = []
  ) where Value: Sendable {
    let standard = standard ?? String(Int(ServerOptions.standard[keyPath: destination]) / unit)
    self.init(name, .integer, standard, aliases: aliases, help, traits: traits) { text, options throws(FlagError) in
      guard let value = Flag.integer(text), range.contains(value) else {
        throw FlagError(
          description: "--\(name) takes a number from \(range.lowerBound) to \(range.upperBound), not '\(text)'")
      }
      if let rule, !rule.holds(value) { throw FlagError(description: "--\(name) must be \(rule.text)") }
      options[keyPath: destination] = Value(value * unit)
    }
  }

  init(
    _ name: String, boolean destination: Destination<Bool>, aliases: [String] = [], _ help: String, traits: Traits = []
  ) {
    let standard = String(ServerOptions.standard[keyPath: destination])
    self.init(name, .boolean, standard, aliases: aliases, help, traits: traits) { text, options in
      options[keyPath: destination] = Bool(goSyntax: text) == true
    }
  }

  init(_ name: String, text destination: Destination<String>, _ help: String, traits: Traits = []) {
    self.init(name, .text, ServerOptions.standard[keyPath: destination], help, traits: traits) { text, options in
      options[keyPath: destination] = text
    }
  }

  init(_ name: String, list destination: Destination<[String]>, _ help: String, traits: Traits = []) {
    let standard = ServerOptions.standard[keyPath: destination].joined(separator: ",")
    self.init(name, .text, standard, help, traits: traits) { text, options in
      options[keyPath: destination] = FlagValues.parts(text)
    }
  }

  /// A nil destination allows everything. An empty value leaves the default.
  init(_ name: String, allowList destination: Destination<[String]?>, ignoresCase: Bool = false, _ help: String) {
    let standard = ServerOptions.standard[keyPath: destination]?.joined(separator: ",") ?? "*"
    self.init(name, .text, standard, help) { text, options in
      let items = FlagValues.parts(ignoresCase ? text.lowercased() : text)
      if !items.isEmpty { options[keyPath: destination] = items.contains("*") ? nil : items }
    }
  }

  init<Value: RawRepresentable<String> & CaseIterable & Sendable>(
    _ name: String, choice destination: Destination<Value>, _ help: String
  ) {
    self.init(name, .text, ServerOptions.standard[keyPath: destination].rawValue, help) {
      text, options throws(FlagError) in options[keyPath: destination] = try Flag.choice(text, for: name)
    }
  }

  /// The longest duration, about 35 years.
  static let never_ms: UInt64 = 1 << 40

  /// The destination receives `zero` for a duration of 0. Without `zero`, that duration is rejected.
  init(
    _ name: String, milliseconds destination: Destination<UInt64>, zero: UInt64? = nil, aliases: [String] = [],
    _ help: String, traits: Traits = []
  ) {
    let standard = Flag.duration(ms: ServerOptions.standard[keyPath: destination])
    self.init(name, .duration, standard, aliases: aliases, help, traits: traits) { text, options throws(FlagError) in
      guard let time = (GoDuration(text)?.milliseconds).flatMap(UInt64.init(exactly:)), time <= Flag.never_ms,
        let value = time == 0 ? zero : time
      else { throw FlagError(description: "--\(name) takes a duration such as 500ms or 10m, not '\(text)'") }
      options[keyPath: destination] = value
    }
  }

  /// A positive duration.
  init(_ name: String, nanoseconds destination: Destination<UInt64>, aliases: [String], _ help: String, traits: Traits)
  {
    let standard = Flag.duration(ms: ServerOptions.standard[keyPath: destination] / 1_000_000)
    self.init(name, .duration, standard, aliases: aliases, help, traits: traits) { text, options throws(FlagError) in
      guard let time = GoDuration(text)?.nanoseconds, time > 0 else {
        throw FlagError(description: "--\(name) takes a duration such as 500ms or 10m, not '\(text)'")
      }
      options[keyPath: destination] = UInt64(time)
    }
  }

  static func choice<Value: RawRepresentable<String> & CaseIterable>(
    _ text: String, for name: String
  ) throws(FlagError) -> Value {
    guard let value = Value(rawValue: text) else {
      let all = Value.allCases.map(\.rawValue).joined(separator: ", ")
      throw FlagError(description: "--\(name) is one of \(all), not '\(text)'")
    }
    return value
  }

  /// In the largest unit that divides it.
  private static func duration(ms: UInt64) -> String {
    let units: [(ms: UInt64, name: String)] = [(3_600_000, "h"), (60_000, "m"), (1_000, "s")]
    guard ms > 0 else { return "0" }
    return units.first { ms % $0.ms == 0 }.map { "\(ms / $0.ms)\($0.name)" } ?? "\(ms)ms"
  }
}
