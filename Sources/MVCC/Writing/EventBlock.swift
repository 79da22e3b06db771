// The changes of one commit, copied for watchers. The apply thread captures them as it applies them, so watchers that
// are caught up never read the trees.
import NeedletailSystem

/// The location of a change in a block. Its key, new fields and previous fields are contiguous from `start`.
private struct EventEntry {
  var main: UInt64
  var sub: UInt32
  var isDelete: Bool
  var start: Int
  var keyCount: Int
  var fieldsCount: Int
  /// -1 if there is no previous key-value pair.
  var previousCount: Int
}

/// Collects the changes of the commit in progress. It owns memory: call `free`, or `take` to move the memory to a
/// block.
package struct EventCapture {
  private var bytes = OutBuffer()
  private var entries: [EventEntry] = []
  private let bytesMax: Int
  /// For each key, the index of its first entry in revision `repeated`, among the entries below `repeatedEnd`. Built
  /// only for a revision that changes a key twice. One transaction may put 100,000 keys and then delete them all.
  private var firstEntryIndexes: [[UInt8]: Int] = [:]
  private var repeated: UInt64 = 0
  private var repeatedEnd = 0
  /// The changes exceeded `bytesMax` and were dropped. Watchers read them from the `log` tree instead.
  package private(set) var hasOverflowed = false

  package init(bytesMax: Int) { self.bytesMax = bytesMax }

  /// `previous` is the version that the change replaces. If the same revision created that version, the event reports
  /// the key-value pair from before the revision instead.
  mutating func add(
    _ revision: Revision, isDelete: Bool, key: UnsafeRawBufferPointer, fields: UnsafeRawBufferPointer,
    previous: Version?
  ) {
    guard !hasOverflowed else { return }
    var entry = EventEntry(
      main: revision.main, sub: revision.sub, isDelete: isDelete, start: bytes.count, keyCount: key.count,
      fieldsCount: fields.count, previousCount: -1)
    bytes.append(key)
    bytes.append(fields)
    if let previous, !previous.isTombstone {
      if previous.revision.main != revision.main {
        entry.previousCount = previous.fields.count
        bytes.append(previous.fields)
      } else {
        copyEarlierPrevious(key, &entry)
      }
    }
    entries.append(entry)
    if bytes.count > bytesMax {
      hasOverflowed = true
      entries = []
      bytes.free()
    }
  }

  /// For a key that this revision has already changed, copies the previous pair from its first change. A later one
  /// may have none: a put that follows a deletion creates the key.
  private mutating func copyEarlierPrevious(_ key: UnsafeRawBufferPointer, _ entry: inout EventEntry) {
    guard let earlier = firstChange(of: key, in: entry.main), earlier.previousCount >= 0 else { return }
    let from = earlier.start + earlier.keyCount + earlier.fieldsCount
    // Reserve first, because it may reallocate the source of the copy.
    let target = bytes.reserve(earlier.previousCount)
    guard let base = bytes.start else { return }
    target.copyMemory(from: base + from, byteCount: earlier.previousCount)
    bytes.advance(earlier.previousCount)
    entry.previousCount = earlier.previousCount
  }

  /// The first entry for `key` in the newest revision. Amortized O(1) over the revision's entries.
  private mutating func firstChange(of key: UnsafeRawBufferPointer, in main: UInt64) -> EventEntry? {
    if repeated != main {
      firstEntryIndexes.removeAll()
      repeated = main
      repeatedEnd = entries.count
      while repeatedEnd > 0, entries[repeatedEnd - 1].main == main { repeatedEnd -= 1 }
    }
    let all = bytes.bytes
    for place in repeatedEnd..<entries.count {
      let (start, count) = (entries[place].start, entries[place].keyCount)
      let changed = [UInt8](all[start..<(start + count)])
      if firstEntryIndexes[changed] == nil { firstEntryIndexes[changed] = place }
    }
    repeatedEnd = entries.count
    return firstEntryIndexes[[UInt8](key)].map { entries[$0] }
  }

  package mutating func removeAll() {
    resetEntryIndexes()
    bytes.removeAll()
    entries.removeAll(keepingCapacity: true)
    hasOverflowed = false
  }

  /// Returns the changes of (after, through] and resets the capture. Returns nil if the capture overflowed.
  package mutating func take(after: UInt64, through: UInt64) -> EventBlock? {
    guard !hasOverflowed else {
      removeAll()
      return nil
    }
    resetEntryIndexes()
    let block = EventBlock(after: after, through: through, bytes, entries)
    bytes = OutBuffer()
    entries = []
    return block
  }

  private mutating func resetEntryIndexes() {
    guard repeated != 0 else { return }
    firstEntryIndexes = [:]
    repeated = 0
  }

  package mutating func free() { bytes.free() }
}

/// All changes of the revisions (after, through], in order. Immutable: shared by reference.
package final class EventBlock: @unchecked Sendable {
  // Sendable: nothing changes after `init`, and the memory lives as long as the block.
  package let after: UInt64
  package let through: UInt64
  private var bytes: OutBuffer
  private let entries: [EventEntry]

  fileprivate init(after: UInt64, through: UInt64, _ bytes: OutBuffer, _ entries: [EventEntry]) {
    self.after = after
    self.through = through
    self.bytes = bytes
    self.entries = entries
  }

  deinit { bytes.free() }

  package var count: Int { entries.count }
  /// The block's memory usage.
  package var byteCount: Int { bytes.capacity + entries.count * MemoryLayout<EventEntry>.stride }

  /// Calls `body` with each change of a revision above `revision`. The pointers live as long as the block.
  package func forEach(after revision: UInt64, _ body: (ChangeEvent) -> Void) {
    let all = bytes.bytes
    for entry in entries where entry.main > revision {
      let keyEnd = entry.start + entry.keyCount
      let fieldsEnd = keyEnd + entry.fieldsCount
      var event = ChangeEvent(
        revision: Revision(main: entry.main, sub: entry.sub), isDelete: entry.isDelete,
        key: UnsafeRawBufferPointer(rebasing: all[entry.start..<keyEnd]))
      event.fields = UnsafeRawBufferPointer(rebasing: all[keyEnd..<fieldsEnd])
      if entry.previousCount >= 0 {
        event.previous = UnsafeRawBufferPointer(rebasing: all[fieldsEnd..<(fieldsEnd + entry.previousCount)])
      }
      body(event)
    }
  }
}
