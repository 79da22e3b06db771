// Buffered standard output.

import NeedletailMessages

/// One thread writes at a time: the main thread, or a task that it waits for.
enum StandardOutput {
  nonisolated(unsafe) private static var pending = OutBuffer()
  nonisolated(unsafe) private static var isBroken = false

  static func write(_ text: String) { write { $0.append(text) } }

  /// Writes the encoded message without a trailing newline.
  static func write(_ message: some ProtoEncodable) { write { message.encode(to: &$0) } }

  /// Appends with `body`, and flushes once the buffer reaches 64 KiB.
  static func write(_ body: (inout OutBuffer) -> Void) {
    body(&pending)
    flushIfFull(&pending)
  }

  /// For the `body` of a long write.
  static func flushIfFull(_ pending: inout OutBuffer) { if pending.count >= 1 << 16 { flush(&pending) } }

  static func writeLine(_ body: (inout OutBuffer) -> Void) {
    write { out in
      body(&out)
      out.append("\n")
    }
  }

  /// Writes out the buffer. Returns false if this or an earlier write failed, so that the output is incomplete.
  @discardableResult
  static func flush() -> Bool {
    flush(&pending)
    return !isBroken
  }

  private static func flush(_ pending: inout OutBuffer) {
    do throws(SystemError) { if !isBroken { try File<SystemError>.standardOutput.write(pending.bytes) } } catch {
      isBroken = true
      printError("Error: can't write to standard output: \(error.reason)")
    }
    pending.removeAll()
  }
}
