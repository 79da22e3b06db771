// The progress of long commands: a bar on a terminal, and periodic lines otherwise.

import NeedletailSnapshot
import NeedletailSystem

extension ProgressLine {
  convenience init(verb: String) { self.init(verb, logging_s: 2) }

  /// `skipped` of the lines were not read by this command.
  func show(lines: UInt64, skipped: UInt64 = 0, of file: InputFile, isLast: Bool = false) {
    var percent: Int? { file.size.flatMap { $0 > 0 ? min(100, file.position * 100 / $0) : nil } }
    func text() -> String {
      let speed = "\(rate(lines - skipped)) lines/s"
      guard let percent else { return "\(lines) lines, \(SizeText.format(Int64(file.position))), \(speed)" }
      return "\(percent)% of \(SizeText.format(Int64(file.size ?? 0))), \(lines) lines, \(speed)"
    }
    show(text(), percent: percent, isLast: isLast)
  }

  func show(_ progress: SnapshotProgress) {
    let (percent, bytes) = (progress.percent, Int64(clamping: progress.bytes))
    show(
      "\(percent)%, \(SizeText.format(bytes)) \(title), \(SizeText.format(rate(progress.bytes)))/s", percent: percent)
  }
}
