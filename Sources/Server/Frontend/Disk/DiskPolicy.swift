// Decides whether a reactor checks that the pages of its reads are in memory, and for how long it trusts a check.
//
// A check is a system call, which costs more than a get. So each miss pays for about as many checks as fit in the time
// of a disk read, and a cached working set soon does without them.

struct DiskPolicy {
  static var window_ns: UInt64 { 20_000_000 }
  static var creditPerMiss: Int { 1024 }
  /// Less, because the page may have been of another file, such as the program's.
  static var creditPerFault: Int { 256 }
  static var creditMax: Int { 64 * creditPerMiss }
  /// While nothing misses, repeated checks take at most a few percent of the time.
  static var trustPerCheck_ns: UInt64 { 100_000 }
  static var trustMin_ns: UInt64 { 100_000_000 }

  /// Whether plain gets are checked. An unchecked one blocks the reactor for about one disk read, which turns checks on.
  private(set) var checksGets = false
  /// Whether other reads are. They could block it for hundreds, so they are also checked whenever pages are expected to
  /// be on disk.
  private(set) var checksRanges = false

  /// While most gets may miss, a group's lookup would mostly be in vain.
  private(set) var groupsGets = true

  /// Whether disk threads build the chunks of large ranges. That costs a copy, so a page fault alone is not enough.
  var movesChunks: Bool { expectsMisses || hasMissed }

  private var credit = 0
  /// Since the credit last ran out.
  private var hasMissed = false
  private var expectsMisses = false
  private var (windowStart_ns, trustStart_ns, distrustEnd_ns): (UInt64, UInt64, UInt64) = (0, 0, 0)
  /// The checks since `trustStart_ns` that no miss has justified.
  private var needlessChecks = 0

  /// Whether a page that has just been loaded needs no check. The kernel sometimes evicts the newest pages first.
  var trustsLoads: Bool { windowStart_ns >= distrustEnd_ns }

  func isDue(_ now_ns: UInt64) -> Bool { now_ns &- windowStart_ns >= Self.window_ns }

  mutating func noteMiss() {
    (needlessChecks, hasMissed) = (needlessChecks - Self.creditPerMiss, true)
    addCredit(Self.creditPerMiss)
  }

  /// `cost`: about the microseconds that checking has added to a read.
  mutating func noteRead(cost: Int) { addCredit(-cost) }

  /// Ends a window, in which the reactor has waited for `faults` pages. Returns whether all pages must be checked again.
  mutating func update(now_ns: UInt64, faults: Int, checks: Int, expectsMisses expects: Bool) -> Bool {
    if expects != exchange(&expectsMisses, with: expects) { credit = expects ? Self.creditMax : Self.creditPerFault }
    (windowStart_ns, needlessChecks) = (now_ns, needlessChecks + checks)
    addCredit(-checks)
    addCredit(faults * Self.creditPerFault)
    if faults > 1 { distrustEnd_ns = now_ns + 50 * Self.window_ns }
    let trust_ns = max(Self.trustMin_ns, UInt64(clamping: needlessChecks) * Self.trustPerCheck_ns)
    guard faults > 0 || now_ns - trustStart_ns >= trust_ns else { return false }
    (trustStart_ns, needlessChecks) = (now_ns, 0)
    return true
  }

  private mutating func addCredit(_ amount: Int) {
    credit = min(max(0, credit + amount), Self.creditMax)
    checksGets = credit > 0
    checksRanges = checksGets || expectsMisses
    groupsGets = !checksGets || !expectsMisses
    if credit == 0 { hasMissed = false }
  }
}
