// Makes text from a file safe to print.

extension String {
  /// The text with escapes for the characters that would end its line, reorder it, or command a terminal.
  package var escapingControls: String {
    unicodeScalars.map { scalar in
      let isControl = [.control, .lineSeparator, .paragraphSeparator].contains(scalar.properties.generalCategory)
      return isControl || scalar.properties.isBidiControl ? scalar.escaped(asASCII: true) : String(scalar)
    }.joined()
  }
}
