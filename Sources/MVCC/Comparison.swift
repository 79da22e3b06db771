// One condition of a transaction: compares a field of a key, or of every key in a range, with a constant.
import NeedletailBackend
import NeedletailMessages

package struct Comparison {
  package var key: UnsafeRawBufferPointer
  package var rangeEnd: UnsafeRawBufferPointer
  /// Nil for an enum value that etcd does not define. The field then compares equal to the constant.
  package var target: CompareTarget? = .version
  /// Nil for an enum value that etcd does not define. The condition then holds.
  package var relation: CompareResult? = .equal
  /// The constant for every target except the value. Zero if the request has no constant of the target's kind.
  package var number: Int64 = 0
  package var value = UnsafeRawBufferPointer(start: nil, count: 0)

  package init(key: UnsafeRawBufferPointer, rangeEnd: UnsafeRawBufferPointer = .init(start: nil, count: 0)) {
    self.key = key
    self.rangeEnd = rangeEnd
  }

  /// Whether the condition holds for every key of the range in `state`. If the range has no keys, numeric fields are
  /// compared as zero, and a comparison of the value fails.
  func holds(in state: StoreState, _ store: Store) throws(MVCCError) -> Bool {
    let range = KeyRange(key: key, rangeEnd: rangeEnd)
    var seen = false
    if range.kind == .single {
      return try holds(forRecord: key.count <= store.keyLimit ? try state.current.find(key) : nil)
    } else if !range.isEmpty {
      var scan = LatestScan(state, range)
      var entry = ScanEntry()
      while try scan.next(&entry) {
        let fields = try RecordFields(entry.fields)
        if target == .value { state.budget.spend(bytes: min(fields.value.count, value.count)) }
        guard holds(for: fields) else { return false }
        seen = true
      }
    }
    return seen ? true : try holds(forRecord: nil)
  }

  /// `record` is nil for a missing key.
  func holds(forRecord record: UnsafeRawBufferPointer?) throws(MVCCError) -> Bool {
    guard let record else { return target != .value && holds(for: .absent) }
    return holds(
      for: try RecordFields(UnsafeRawBufferPointer(rebasing: record[(try VersionHeader.size(of: record))...])))
  }

  private func holds(for fields: RecordFields) -> Bool {
    let order: Int
    switch target {
    case .version: order = Comparison.order(fields.version, number)
    case .create: order = Comparison.order(fields.createRevision, number)
    case .mod: order = Comparison.order(fields.modRevision, number)
    case .lease: order = Comparison.order(fields.lease, number)
    case .value: order = compareBytes(fields.value, value)
    case nil: order = 0
    }
    switch relation {
    case .equal: return order == 0
    case .notEqual: return order != 0
    case .greater: return order > 0
    case .less: return order < 0
    case nil: return true
    }
  }

  private static func order(_ a: UInt64, _ b: Int64) -> Int {
    let a = Int64(bitPattern: a)
    return a == b ? 0 : a < b ? -1 : 1
  }
}

extension RecordFields {
  /// The fields that a comparison uses for a missing key.
  static var absent: RecordFields {
    RecordFields(
      createRevision: 0, modRevision: 0, version: 0, value: UnsafeRawBufferPointer(start: nil, count: 0), lease: 0)
  }
}
