// What people and their files say to the two programs: flags, variables, configuration files, durations, scripts, lines of pairs;
// and what the tool shows of a server's answers. It is taken, or refused with a word.

func fuzzWords(_ bytes: UnsafeRawBufferPointer) {
  var input = Input(bytes)
  switch input.byte() & 7 {
  case 0, 1, 2: ServerWords.start(&input)
  case 3: ServerWords.read(file: input.rest())
  case 4: ToolWords.read(script: input.rest())
  case 5: ToolWords.read(answer: &input)
  default: ToolWords.run(&input)
  }
}

extension Input {
  /// A number as people and programs write it, with what may stand around it.
  mutating func numberText() -> String {
    let signs = ["", "", "", "-", "+", "0x", "0b", "0o"]
    let units = ["", "", "ns", "us", "ms", "s", "m", "h", "h1m", ".5s", "e9", "_0"]
    return signs[Int(byte() & 7)] + String(anyNumber()) + units[Int(byte()) % units.count]
  }

  mutating func text() -> String {
    byte() & 3 != 0 ? numberText() : String(decoding: take(Int(byte() & 31)), as: UTF8.self)
  }
}
