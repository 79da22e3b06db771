/// A configuration: an engine or a server, optionally with its own options and label.
package struct Setup<Base: RawRepresentable<String>> {
  package private(set) var label: String
  package var base: Base
  package let words: [String]
  /// The binary to start, or the library to load, instead of the default one.
  package var program: String?
  /// A command that launches the binary, such as `nice -n 5`.
  package var wrapper: [String] = []
  /// Replaces `--dir`.
  package var directory: String?
  /// An engine uses only `memory`.
  package var server = ServerOptions()

  package init(_ base: Base, words: [String] = []) { (label, self.base, self.words) = (base.rawValue, base, words) }

  /// The last value of `--NAME VALUE` or `--NAME=VALUE`, with one dash or two.
  package func value(ofFlag name: String) -> String? {
    zip(words, words.dropFirst() + [""]).compactMap { word, next in
      let parts = word.drop { $0 == "-" }.split(separator: "=", maxSplits: 1)
      return word.hasPrefix("-") && parts.first == name[...] ? parts.dropFirst().first.map(String.init) ?? next : nil
    }.last
  }

  /// The data directory that a server's flags name. Redis calls it `dir`.
  package var ownDataDirectory: String? { value(ofFlag: "data-dir") ?? value(ofFlag: "dir") }

  package func renamed(_ label: String) -> Setup {
    var other = self
    other.label = label
    return other
  }
}
