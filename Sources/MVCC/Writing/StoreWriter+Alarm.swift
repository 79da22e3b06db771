// Raises and disarms alarms. Both are ordinary log commands, so that all members reject the same requests.
import NeedletailBackend
import NeedletailSystem

extension StoreWriter {
  /// Raises an alarm and appends an AlarmResponse body that names it. Raising it again changes nothing.
  package func raise(
    _ batch: WriteBatch, _ alarm: Alarm, term: UInt64, into out: inout OutBuffer
  ) throws(MVCCError) {
    try raise(batch, alarm)
    store.appendAlarms([alarm], revision: revision, term: term, to: &out)
  }

  package func raise(_ batch: WriteBatch, _ alarm: Alarm) throws(MVCCError) {
    try MetaName.withAlarm(alarm) { (name) throws(MVCCError) in
      guard try find(batch, store.meta, name) == nil else { return }
      try put(batch, store.meta, name, UnsafeRawBufferPointer(start: nil, count: 0))
    }
    try loadAlarms(batch)
  }

  /// Disarms an alarm and appends an AlarmResponse body, which lists the alarm only if it was raised.
  package func lower(
    _ batch: WriteBatch, _ alarm: Alarm, term: UInt64, into out: inout OutBuffer
  ) throws(MVCCError) {
    let wasRaised = try MetaName.withAlarm(alarm) { (name) throws(MVCCError) in
      guard try find(batch, store.meta, name) != nil else { return false }
      try remove(batch, store.meta, name)
      return true
    }
    try loadAlarms(batch)
    store.appendAlarms(wasRaised ? [alarm] : [], revision: revision, term: term, to: &out)
  }

  /// Appends an AlarmResponse without alarms, which is etcd's response to activating the alarm NONE.
  package func appendEmptyAlarmResponse(term: UInt64, into out: inout OutBuffer) {
    store.appendAlarms([], revision: revision, term: term, to: &out)
  }

  func loadAlarms(_ batch: WriteBatch) throws(MVCCError) {
    guard batch.count(store.meta) > 0 else { return alarms = [] }
    do { alarms = try batch.view(store.meta).alarmKinds() } catch {
      throw MVCCError(error, context: "alarms")
    }
  }
}
