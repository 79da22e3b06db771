// Argument parsing that the commands share: lists, numbers, and named configurations.
import ArgumentParser
import BenchDrivers
import Foundation

func parsed<Item>(_ text: String, _ what: String, _ make: (String) -> Item?) throws -> [Item] {
  let items = try list(text).map { part in
    guard let item = make(part) else { throw ValidationError("'\(part)' is not a valid \(what)") }
    return item
  }
  if items.isEmpty { throw ValidationError("expected at least one \(what)") }
  return items
}

func number(_ text: String) throws -> UInt64 {
  guard let value = parseNumber(text) else {
    throw ValidationError("invalid number '\(text)': expected one such as 250000, 250k or 1M")
  }
  return value
}

extension Setup {
  init(_ name: String, _ base: Base, _ words: [String]) throws {
    // The label is also used as a directory name.
    guard !name.isEmpty, !name.hasPrefix("."), !name.contains("/"), name.utf8.count <= 64 else {
      throw ValidationError("invalid name '\(name)': expected at most 64 bytes, without '/' or a leading '.'")
    }
    self = Setup(base, words: words).renamed(name)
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
