// Reports the progress of a long command on standard error: a bar on a terminal, and periodic lines otherwise.

import NeedletailClient

struct Progress {
  private var startedAt = Instant.now
  private var startLines: UInt64 = 0
  private var nextAt = Instant.never
  private var calls = 0
  private var isShown = false
  private let isTerminal = StandardError.isTerminal

  mutating func begin(_ lines: UInt64) {
    startedAt = .now
    startLines = lines
    nextAt = startedAt + interval
  }

  /// Called for every line. Reads the clock only on every 64th call.
  mutating func update(_ lines: UInt64, _ file: InputFile) {
    calls += 1
    if calls % 64 == 0, isDue() { show(lines, file, .now) }
  }

  mutating func update(_ text: @autoclosure () -> String) {
    if isDue() { write(text()) }
  }

  /// Clears the terminal's line for the result or an error.
  mutating func erase() {
    if isTerminal, isShown { write("") }
  }

  mutating func finish(_ lines: UInt64, _ file: InputFile) {
    guard isTerminal else { return }
    show(lines, file, .now)
    StandardError.write("\n")
  }

  private var interval: Duration { isTerminal ? .milliseconds(100) : .seconds(2) }

  private mutating func isDue() -> Bool {
    let now = Instant.now
    guard now >= nextAt else { return false }
    (nextAt, isShown) = (now + interval, true)
    return true
  }

  private func show(_ lines: UInt64, _ file: InputFile, _ now: Instant) {
    let seconds = max(1e-9, Double((now - startedAt).wholeNanoseconds) / 1e9)
    let rate = Int64(Double(lines - startLines) / seconds)
    let bytes = SizeText.format(file.position)
    guard let size = file.size, size > 0 else {
      return write("\(lines) lines, \(bytes), \(rate) lines/s")
    }
    let percent = Int(min(100, file.position * 100 / size))
    let bar = String(repeating: "#", count: percent / 4) + String(repeating: ".", count: 25 - percent / 4)
    let amount = "\(percent)% of \(SizeText.format(size)), \(lines) lines, \(rate) lines/s"
    write(isTerminal ? "[\(bar)] \(amount)" : amount)
  }

  private func write(_ text: String) {
    // The escape sequence erases the rest of the previous line.
    StandardError.write(isTerminal ? "\r\(text)\u{1B}[K" : text + "\n")
  }
}
