// Parses --auto-compaction-mode and --auto-compaction-retention as etcd does.
import NeedletailMessages
import NeedletailServices

extension FlagValues {
  /// In periodic mode, the retention is a number of hours, or a duration such as 30m or 1h30m. 0 disables compaction.
  func autoCompaction() throws(FlagError) -> AutoCompactionOptions.Mode {
    let text = self.text(.autoCompactionRetention)
    let mode = self.text(.autoCompactionMode)
    switch mode {
    case "periodic":
      if let hours = UInt64(text) {
        let (period, overflows) = hours.multipliedReportingOverflow(by: 3_600_000)
        if !overflows { return period == 0 ? .off : .periodic(period) }
      } else if let period = GoDuration(text)?.milliseconds, period >= 0 {
        return period == 0 ? .off : .periodic(UInt64(period))
      }
    case "revision":
      // etcd also accepts a duration, and uses its nanoseconds as the number of revisions.
      if let revisions = Int64(text) ?? GoDuration(text)?.nanoseconds, revisions >= 0 {
        return revisions == 0 ? .off : .revision(revisions)
      }
    default: throw FlagError(description: "--auto-compaction-mode is one of periodic, revision, not '\(mode)'")
    }
    throw FlagError(
      description: "--auto-compaction-retention: invalid value '\(text)' for the mode \(mode): "
        + "expected hours or a duration (periodic), or a number of revisions (revision)")
  }
}
