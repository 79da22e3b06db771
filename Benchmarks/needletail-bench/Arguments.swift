// Argument parsing that the commands share: lists, numbers, and named configurations.
import ArgumentParser
import Foundation

/// Splits a comma-separated list such as `get, miss`.
func list(_ text: String) -> [String] {
  text.split(separator: ",").map { $0.trimmingCharacters(in: .whitespaces) }.filter { !$0.isEmpty }
}

func parsed<Item>(_ text: String, _ what: String, _ make: (String) -> Item?) throws -> [Item] {
  let items = try list(text).map { part in
    guard let item = make(part) else { throw ValidationError("'\(part)' is not a valid \(what)") }
    return item
  }
  if items.isEmpty { throw ValidationError("expected at least one \(what)") }
  return items
}

// One parser for each type of value, for flags and files alike.

/// `1000000`, `1_000_000`, `16.1k` or `1M`.
func number(_ text: String) throws -> UInt64 {
  guard let value = scaled(text, ["k": 1e3, "K": 1e3, "M": 1e6, "G": 1e9]).flatMap(whole) else {
    throw ValidationError("invalid number '\(text)': expected one such as 250000, 250k or 1M")
  }
  return UInt64(value)
}

func parseCount(_ text: String, _ range: ClosedRange<Int>) -> Int? {
  (try? number(text)).flatMap { Int(exactly: $0) }.flatMap { range.contains($0) ? $0 : nil }
}

/// A positive size: `500k`, `500kB` or `64MiB`.
func parseBytes(_ text: String) -> Int? {
  let units = [
    "B": 1, "k": 1e3, "K": 1e3, "kB": 1e3, "KB": 1e3, "M": 1e6, "MB": 1e6, "G": 1e9, "GB": 1e9, "KiB": 0x1p10,
    "Ki": 0x1p10,
    "MiB": 0x1p20, "Mi": 0x1p20, "GiB": 0x1p30, "Gi": 0x1p30,
  ]
  // 1.1KiB is rounded down; 1.5 bytes is an error.
  return scaled(text, units).flatMap { whole($0) ?? ($0 >= 100 ? Int(exactly: $0.rounded(.down)) : nil) }
    .flatMap { $0 > 0 ? $0 : nil }
}

/// A positive time in seconds: `0.5`, `100ms`, `90s`, `20m` or `2h`.
func parseSeconds(_ text: String) -> Double? {
  (scaled(text, ["us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1, "m": 60, "min": 60, "h": 3600]) ?? Double(text)).flatMap {
    $0 > 0 && $0 < 1e9 ? $0 : nil
  }
}

func parseBoolean(_ text: String) -> Bool? {
  ["yes": true, "true": true, "on": true, "no": false, "false": false, "off": false][text.lowercased()]
}

/// A decimal number with an optional unit.
private func scaled(_ text: String, _ units: [String: Double]) -> Double? {
  let digits = text.prefix { $0.isASCII && ($0.isNumber || $0 == "." || $0 == "_") }
  let unit = text[digits.endIndex...].trimmingCharacters(in: .whitespaces)
  guard let value = Double(digits.filter { $0 != "_" }), let scale = unit.isEmpty ? 1 : units[unit] else { return nil }
  return value * scale
}

/// Allows for rounding: 16.1 × 1000 is not an exact integer in floating point.
private func whole(_ value: Double) -> Int? {
  abs(value - value.rounded()) < 1e-6 ? Int(exactly: value.rounded()) : nil
}

/// Formats 1572864 as `1.5 MiB`.
func readable(bytes: Int) -> String {
  for (shift, unit) in [(30, "GiB"), (20, "MiB"), (10, "KiB")] where bytes >= 1 << shift {
    return JSONLine.figure((Double(bytes) / Double(1 << shift) * 10).rounded() / 10) + " " + unit
  }
  return bytes == 1 ? "1 byte" : "\(bytes) bytes"
}

/// The command line without the password of `--user`.
var argumentsWithoutPassword: [String] {
  zip([""] + CommandLine.arguments, CommandLine.arguments).map { before, word in
    before == "--user" || word.hasPrefix("--user=") ? String(word.prefix { $0 != ":" }) : word
  }
}

/// A configuration: an engine or a server, optionally with its own options and label.
struct Setup<Base: RawRepresentable<String>> {
  private(set) var label: String
  let base: Base
  let words: [String]
  /// The binary to start instead of the default one.
  var program: String?
  /// A command that launches the binary, such as `nice -n 5`.
  var wrapper: [String] = []
  /// Replaces `--dir`.
  var directory: String?
  /// An engine uses only `memory`.
  var server = ServerOptions()

  init(_ base: Base) { (label, self.base, words) = (base.rawValue, base, []) }

  /// The last value of `--NAME VALUE` or `--NAME=VALUE`, with one dash or two.
  func value(ofFlag name: String) -> String? {
    zip(words, words.dropFirst() + [""]).compactMap { word, next in
      let parts = word.drop { $0 == "-" }.split(separator: "=", maxSplits: 1)
      return word.hasPrefix("-") && parts.first == name[...] ? parts.dropFirst().first.map(String.init) ?? next : nil
    }.last
  }

  /// The data directory that a server's flags name. Redis calls it `dir`.
  var ownDataDirectory: String? { value(ofFlag: "data-dir") ?? value(ofFlag: "dir") }

  func renamed(_ label: String) -> Setup {
    var other = self
    other.label = label
    return other
  }

  init(_ name: String, _ base: Base, _ words: [String]) throws {
    // The label is also used as a directory name.
    guard !name.isEmpty, !name.hasPrefix("."), !name.contains("/"), name.utf8.count <= 64 else {
      throw ValidationError("invalid name '\(name)': expected at most 64 bytes, without '/' or a leading '.'")
    }
    (label, self.base, self.words) = (name, base, words)
  }

  /// `NAME=BASE WORD…`
  init(_ text: String) throws {
    let parts = text.split(separator: "=", maxSplits: 1).map(String.init)
    let words = parts.last.map { $0.split(whereSeparator: \.isWhitespace).map(String.init) } ?? []
    guard parts.count == 2, let first = words.first else {
      throw ValidationError("invalid value '\(text)' for --with: expected 'NAME=SYSTEM OPTIONS'")
    }
    let name = parts[0].trimmingCharacters(in: .whitespaces)
    guard let base = Base(rawValue: first) else {
      throw ValidationError("\(name): unknown system '\(first)'; --help lists the systems")
    }
    try self.init(name, base, Array(words.dropFirst()))
  }
}

/// The systems in `names`, followed by the configurations in `own`. Returns `usual` if neither is given.
func setups<Base: RawRepresentable<String>>(
  _ names: String?, _ own: [String], usual: [Base], _ what: String
) throws -> [Setup<Base>] {
  var result = try own.map { try Setup<Base>($0) }
  if let names {
    result = try parsed(names, what) { Base(rawValue: $0) }.map { Setup($0) } + result
  } else if own.isEmpty {
    result = usual.map { Setup($0) }
  }
  if Set(result.map(\.label)).count != result.count { throw ValidationError("\(what) names must be unique") }
  return result
}
