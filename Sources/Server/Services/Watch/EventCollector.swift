// One pass over changes, which encodes the events of each matching group.
import NeedletailMVCC

/// Each group has its own buffer, and thousands of groups may match the same large change, so their total size is
/// bounded. Beyond the bound, the groups that matched last are skipped and must read these changes later.
struct EventCollector {
  /// The groups that have events, in order of their first match.
  private var groups: [WatchGroup] = []
  private var skippedGroups: [WatchGroup] = []
  /// The members of the skipped groups.
  private(set) var skippedMembers: [WatchMember] = []
  private let bytesMax: Int
  /// Never skipped, so that catch-up progresses.
  private let priorityGroup: WatchGroup?
  private(set) var byteCount = 0
  var priorityBytes: Int { priorityGroup?.run?.memory ?? 0 }
  /// The number of matches with groups that were already skipped.
  private var skippedMatches = 0

  init(bytesMax: Int, priorityGroup: WatchGroup? = nil) {
    self.bytesMax = bytesMax
    self.priorityGroup = priorityGroup
  }

  mutating func take(_ event: ChangeEvent, for index: inout WatchIndex) {
    index.forEachGroup(wanting: event) { add(event, to: $0) }
    // Remove skipped members from the index, or a change of a thousand keys would visit each a thousand times.
    guard skippedMatches > 4 * skippedMembers.count else { return }
    for member in skippedMembers { index.remove(member) }
    skippedMatches = 0
  }

  private mutating func add(_ event: ChangeEvent, to group: WatchGroup) {
    guard !group.isSkipped else { return skippedMatches += 1 }
    let run: EventRun
    if let begun = group.run {
      run = begun
    } else {
      // Do not encode an event that cannot fit.
      let size = event.key.count + event.fields.count
      guard byteCount + size <= bytesMax || group === priorityGroup else { return skipGroup(group) }
      run = EventRun()
      group.run = run
      groups.append(group)
    }
    byteCount -= run.memory
    run.add(event, withPrevious: group.interest.withPrevious)
    byteCount += run.memory
    while byteCount > bytesMax, let last = takeLast() { skipGroup(last) }
  }

  /// Removes the most recently added group other than `priorityGroup`.
  private mutating func takeLast() -> WatchGroup? {
    let place = groups.count - (groups.last === priorityGroup ? 2 : 1)
    return place >= 0 ? groups.remove(at: place) : nil
  }

  private mutating func skipGroup(_ group: WatchGroup) {
    if let run = group.run { byteCount -= run.memory }
    group.run = nil
    group.isSkipped = true
    skippedGroups.append(group)
    skippedMembers += group.members
  }

  /// Passes each group's events to `body`, and resets the groups.
  mutating func finish(_ body: (WatchGroup, EventRun) -> Void) {
    for group in skippedGroups { group.isSkipped = false }
    for group in groups {
      guard let run = group.run else { continue }
      group.run = nil
      body(group, run)
    }
    groups = []
  }
}
