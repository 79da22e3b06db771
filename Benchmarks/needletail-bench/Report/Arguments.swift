// What the commands take alike: lists, numbers, and configurations with names of their own.
import ArgumentParser

/// `get, miss` as two.
func list(_ text: String) -> [String] {
  text.split(separator: ",").map { $0.trimmingCharacters(in: .whitespaces) }.filter { !$0.isEmpty }
}

func parsed<Item>(_ text: String, _ what: String, _ make: (String) -> Item?) throws -> [Item] {
  let items = try list(text).map { part in
    guard let item = make(part) else { throw ValidationError("'\(part)' is no \(what)") }
    return item
  }
  if items.isEmpty { throw ValidationError("no \(what) is named") }
  return items
}

/// `1000000`, `1_000_000` or `1M`.
func number(_ text: String) throws -> UInt64 {
  var digits = text.filter { $0 != "_" }
  let scales: [Character: Double] = ["k": 1e3, "K": 1e3, "M": 1e6, "G": 1e9]
  let scale = digits.last.flatMap { scales[$0] }
  if scale != nil { digits.removeLast() }
  guard digits.allSatisfy({ $0.isNumber || $0 == "." }), let value = Double(digits),
    let whole = UInt64(exactly: value * (scale ?? 1))
  else { throw ValidationError("'\(text)' is no number such as 250000, 250k or 1M") }
  return whole
}

/// A positive size: `500k`, `500kB` or `64MiB`.
func byteCount(_ text: String) throws -> Int {
  let binary = ["KiB": 0x1p10, "MiB": 0x1p20, "GiB": 0x1p30][String(text.suffix(3))]
  let value =
    binary.map { scale in Double(text.dropLast(3)).map { $0 * scale } }
    ?? (try? number(text.hasSuffix("B") ? String(text.dropLast()) : text)).map { Double($0) }
  guard let bytes = value.flatMap({ Int(exactly: $0.rounded(.down)) }), bytes > 0 else {
    throw ValidationError("expected a positive size such as 500000, 500k or 64MiB")
  }
  return bytes
}

/// What is compared: an engine or a server as it is, or with words of its own and under another name.
struct Setup<Base: RawRepresentable<String>> {
  private(set) var label: String
  let base: Base
  let words: [String]
  /// The program to start, where it is not the usual one.
  var program: String?
  /// What starts the program in its place: words as `nice -n 5`.
  var wrapper: [String] = []
  /// Reads of a server are linearizable, or serializable; nil: as is usual over its protocol.
  var isStrict: Bool?

  init(_ base: Base) { (label, self.base, words) = (base.rawValue, base, []) }

  func renamed(_ label: String) -> Setup {
    var other = self
    other.label = label
    return other
  }

  init(_ name: String, _ base: Base, _ words: [String]) throws {
    // It names a folder, too.
    guard !name.isEmpty, !name.hasPrefix("."), !name.contains("/"), name.utf8.count <= 64 else {
      throw ValidationError("'\(name)' can't be a name: it has up to 64 bytes, no '/', and no '.' in front")
    }
    (label, self.base, self.words) = (name, base, words)
  }

  /// `NAME=BASE WORD…`
  init(_ text: String) throws {
    let parts = text.split(separator: "=", maxSplits: 1).map(String.init)
    let words = parts.last.map { $0.split(whereSeparator: \.isWhitespace).map(String.init) } ?? []
    guard parts.count == 2, let first = words.first else {
      throw ValidationError("'\(text)' should be a name, '=', and what it stands for")
    }
    let name = parts[0].trimmingCharacters(in: .whitespaces)
    guard let base = Base(rawValue: first) else { throw ValidationError("\(name): there is no '\(first)'") }
    try self.init(name, base, Array(words.dropFirst()))
  }
}

/// What `names` lists, and then what `own` describes; `usual` where neither does.
func setups<Base: RawRepresentable<String>>(
  _ names: String?, _ own: [String], usual: [Base], _ what: String
) throws -> [Setup<Base>] {
  var result = try own.map { try Setup<Base>($0) }
  if let names {
    result = try parsed(names, what) { Base(rawValue: $0) }.map { Setup($0) } + result
  } else if own.isEmpty {
    result = usual.map { Setup($0) }
  }
  if Set(result.map(\.label)).count != result.count { throw ValidationError("two \(what)s have one name") }
  return result
}
