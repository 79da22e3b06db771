// Makes text safe to print, and aligns it.

extension String {
  /// The text with escapes for the characters that would end its line, reorder it, or command a terminal.
  package var escapingControls: String {
    unicodeScalars.map { scalar in
      let isControl = [.control, .lineSeparator, .paragraphSeparator].contains(scalar.properties.generalCategory)
      return isControl || scalar.properties.isBidiControl ? scalar.escaped(asASCII: true) : String(scalar)
    }.joined()
  }

  /// With spaces at the end, or at the start if it `alignsRight`.
  package func padded(to width: Int, alignsRight: Bool = false) -> String {
    let spaces = String(repeating: " ", count: max(0, width - count))
    return alignsRight ? spaces + self : self + spaces
  }
}
