// The error for a deletion that does not fit on the disk.
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

extension StatusError {
  /// `mayRead`: whether the client may learn that a key exists.
  init(_ fit: DeletionFit, of tag: CommandTag, mayRead: ([UInt8]) -> Bool) {
    var advice = "compact the history physically or free some disk space, and try again"
    if case .part(let keys, let end) = fit {
      let part =
        if tag == .leaseRevoke { "delete up to \(keys) of the lease's keys" } else if end.count <= 512, mayRead(end) {
          "delete up to the range end \"\(Self.escapes.text(of: end))\" (\(keys) of the keys)"
        } else { "delete the first \(keys) of the keys" }
      advice = "\(part), compact physically, and repeat"
      if tag == .txn { advice += "; that limit is for all ranges of the transaction together, so do not extend any" }
    }
    self.init(
      .resourceExhausted,
      "needletail: nothing was deleted: no space left on the disk for the deletion's history; \(advice)")
  }

  /// The shell's `printf %b` reverses this.
  private static let escapes = Escapes(printableExcept: #""'\"#)
}
