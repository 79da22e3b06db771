// Alarms. A member raises one for the whole store, and it stays in the `meta` tree until it is disarmed.
//
//   key                                                       value
//   1, kind u32 big-endian, member id u64 big-endian          empty: the alarm is raised
//   2                                                         empty: the store was compacted to revision 0
import NeedletailBackend
import NeedletailSystem

package struct Alarm: Hashable, Comparable, Sendable {
  /// The raw values are those of etcd's AlarmType.
  package enum Kind: UInt32, Sendable, CaseIterable {
    case noSpace = 1
    case corrupt = 2

    package var name: String {
      switch self {
      case .noSpace: "NOSPACE"
      case .corrupt: "CORRUPT"
      }
    }
  }

  package var kind: Kind
  package var member: UInt64

  package init(_ kind: Kind, member: UInt64) {
    self.kind = kind
    self.member = member
  }

  package static func < (a: Alarm, b: Alarm) -> Bool { (a.kind.rawValue, a.member) < (b.kind.rawValue, b.member) }
}

/// The kinds that at least one member has raised.
package struct AlarmKinds: OptionSet, Sendable {
  package let rawValue: UInt8
  package init(rawValue: UInt8) { self.rawValue = rawValue }

  package init(_ alarms: some Sequence<Alarm>) {
    self = []
    for alarm in alarms {
      switch alarm.kind {
      case .noSpace: insert(.noSpace)
      case .corrupt: insert(.corrupt)
      }
    }
  }

  package static let noSpace = AlarmKinds(rawValue: 1 << 0)
  package static let corrupt = AlarmKinds(rawValue: 1 << 1)

  /// Rejects requests as etcd does. CORRUPT blocks all changes to keys, history or leases. NOSPACE blocks those that
  /// need more space.
  package func check(needsSpace: Bool) throws(MVCCError) {
    if isEmpty { return }
    if contains(.corrupt) { throw .corruptCluster }
    if needsSpace, contains(.noSpace) { throw .noSpace }
  }
}

/// Keys of the `meta` tree.
enum MetaName {
  private static let alarm: UInt8 = 1
  private static let compactedToZero: UInt8 = 2
  private static let alarmSize = 13

  static func withAlarm<R>(
    _ alarm: Alarm, _ body: (UnsafeRawBufferPointer) throws(MVCCError) -> R
  ) throws(MVCCError) -> R {
    var storage: (UInt64, UInt64) = (0, 0)
    return try withUnsafeMutableBytes(of: &storage) { (p) throws(MVCCError) -> R in
      p[0] = MetaName.alarm
      p.storeBytes(of: alarm.kind.rawValue.bigEndian, toByteOffset: 1, as: UInt32.self)
      p.storeBytes(of: alarm.member.bigEndian, toByteOffset: 5, as: UInt64.self)
      return try body(UnsafeRawBufferPointer(rebasing: p[..<alarmSize]))
    }
  }

  static func withCompactedToZero<R>(
    _ body: (UnsafeRawBufferPointer) throws(MVCCError) -> R
  ) throws(MVCCError) -> R {
    var name = MetaName.compactedToZero
    return try withUnsafeBytes(of: &name) { (p) throws(MVCCError) -> R in try body(p) }
  }

  /// Returns nil if `name` is not an alarm key.
  static func alarm(_ name: UnsafeRawBufferPointer) throws(MVCCError) -> Alarm? {
    guard name.first == MetaName.alarm else { return nil }
    guard name.count == alarmSize,
      let kind = Alarm.Kind(rawValue: UInt32(bigEndian: name.loadUnaligned(fromByteOffset: 1, as: UInt32.self)))
    else { throw .corrupt("malformed alarm key") }
    return Alarm(kind, member: UInt64(bigEndian: name.loadUnaligned(fromByteOffset: 5, as: UInt64.self)))
  }
}

extension TreeView {
  /// The alarms in a `meta` tree, sorted. There is at most one per kind and member.
  func alarms() throws(MVCCError) -> [Alarm] {
    guard count > 0 else { return [] }
    var alarms: [Alarm] = []
    var cursor = cursor()
    var isValid = try MetaName.withAlarm(Alarm(.noSpace, member: 0)) { (name) throws(MVCCError) in
      try cursor.move(to: name)
    }
    while isValid, let alarm = try MetaName.alarm(try cursor.name) {
      alarms.append(alarm)
      isValid = try cursor.step()
    }
    return alarms
  }

  /// The kinds that are raised. Costs one seek per kind, regardless of the number of members.
  func alarmKinds() throws(MVCCError) -> AlarmKinds {
    guard count > 0 else { return [] }
    var first: [Alarm] = []
    var cursor = cursor()
    for kind in Alarm.Kind.allCases {
      let isFound = try MetaName.withAlarm(Alarm(kind, member: 0)) { (name) throws(MVCCError) in
        try cursor.move(to: name)
      }
      if isFound, let alarm = try MetaName.alarm(try cursor.name), alarm.kind == kind { first.append(alarm) }
    }
    return AlarmKinds(first)
  }

  /// Whether the store was compacted to revision 0. Only a store that was never compacted accepts that revision.
  func wasCompactedToZero() throws(MVCCError) -> Bool {
    try MetaName.withCompactedToZero { (name) throws(MVCCError) in try find(name) != nil }
  }
}

extension Store {
  package func alarms(_ view: SnapshotView) throws(MVCCError) -> [Alarm] { try view.tree(meta).alarms() }

  /// Appends an AlarmResponse that lists the alarms of `kind`, or all alarms if it is nil.
  package func listAlarms(
    _ view: SnapshotView, _ kind: Alarm.Kind?, term: UInt64, into out: inout OutBuffer
  ) throws(MVCCError) {
    let found = try alarms(view).filter { kind == nil || $0.kind == kind }
    appendAlarms(found, revision: view.word(StoreWord.revision), term: term, to: &out)
  }

  func appendAlarms(_ alarms: [Alarm], revision: UInt64, term: UInt64, to out: inout OutBuffer) {
    let start = out.reserve(ResponseHeaderEncoder.maxSize)
    out.advance(header.write(start, revision: revision, term: term) - start)
    for alarm in alarms { appendAlarm(alarm, to: &out) }
  }

  /// An AlarmMember as field 2: {memberID 1, alarm 2}.
  private func appendAlarm(_ alarm: Alarm, to out: inout OutBuffer) {
    let size = (alarm.member == 0 ? 0 : 1 + varintSize(alarm.member)) + 2
    let start = out.reserve(2 + size)
    var at = writeByte(UInt8(size), writeByte(2 << 3 | 2, start))
    if alarm.member != 0 { at = writeVarint(alarm.member, writeByte(1 << 3, at)) }
    at = writeByte(UInt8(truncatingIfNeeded: alarm.kind.rawValue), writeByte(2 << 3, at))
    out.advance(at - start)
  }
}
