// A decoded range request, and the conventions by which key and range_end define an interval.

import NeedletailSystem
import NeedletailMessages

/// Holds only pointers into the request and scalars, so building one does not allocate.
package struct RangeQuery {
  package var key: UnsafeRawBufferPointer
  package var rangeEnd: UnsafeRawBufferPointer
  /// 0 or less: no limit.
  package var limit: Int64 = 0
  /// 0 or less: the latest.
  package var revision: Int64 = 0
  package var order = SortOrder.none
  package var target = SortTarget.key
  /// False if a range in a transaction has a sort order or target that etcd does not define. Validation rejects it.
  package var hasValidSort = true
  /// The read may be served from this member's local state, which can be stale.
  package var isSerializable = false
  package var keysOnly = false
  package var countOnly = false
  /// 0: no bound. Inclusive.
  package var minModRevision: Int64 = 0
  package var maxModRevision: Int64 = 0
  package var minCreateRevision: Int64 = 0
  package var maxCreateRevision: Int64 = 0
  /// The frame boundaries, if the response is split into frames as it is written.
  package var cuts: UnsafeMutablePointer<FrameCuts>?
  /// An optional lower limit than `Store.inlineLimit` on the bytes appended in one call.
  package var atOnce = Int.max
  /// The caller can continue with a `RangeStream`, so the range falls back to one as soon as it is likely to need it.
  package var prefersStream = false
  /// The Raft term for the response header.
  package var term: UInt64 = 0

  package init(key: UnsafeRawBufferPointer, rangeEnd: UnsafeRawBufferPointer = .init(start: nil, count: 0)) {
    self.key = key
    self.rangeEnd = rangeEnd
  }

  /// One key at the latest revision, without options. This is the common case.
  @inline(__always)
  var isPlainGet: Bool {
    rangeEnd.count == 0 && revision <= 0 && !keysOnly && !countOnly && !hasFilters
  }

  @inline(__always)
  var hasFilters: Bool {
    minModRevision | maxModRevision | minCreateRevision | maxCreateRevision != 0
  }

  /// The most entries that the range scans. One beyond the limit shows that there are more. For other orders, see `SortedRun`.
  var scannedMax: Int {
    limit > 0 && limit < .max && !hasFilters && (target == .key || order == .none) ? Int(limit) + 1 : .max
  }

  func passes(createRevision: UInt64, modRevision: UInt64) -> Bool {
    let create = Int64(clamping: createRevision)
    let mod = Int64(clamping: modRevision)
    return (minModRevision == 0 || mod >= minModRevision) && (maxModRevision == 0 || mod <= maxModRevision)
      && (minCreateRevision == 0 || create >= minCreateRevision)
      && (maxCreateRevision == 0 || create <= maxCreateRevision)
  }
}

/// [lower, upper) over user keys. An empty range_end selects one key, and "\0" selects all keys from `lower` on.
struct KeyRange {
  enum Kind {
    case single
    case bounded
    case unbounded
  }

  var lower: UnsafeRawBufferPointer
  var upper: UnsafeRawBufferPointer
  var kind: Kind

  init(key: UnsafeRawBufferPointer, rangeEnd: UnsafeRawBufferPointer) {
    lower = key
    upper = rangeEnd
    kind = rangeEnd.count == 0 ? .single : rangeEnd.count == 1 && rangeEnd[0] == 0 ? .unbounded : .bounded
  }

  private init(kind: Kind) {
    lower = UnsafeRawBufferPointer(start: nil, count: 0)
    upper = lower
    self.kind = kind
  }

  static var everything: KeyRange { KeyRange(kind: .unbounded) }

  var isEmpty: Bool { kind == .bounded && compareBytes(lower, upper) >= 0 }

  /// For keys known to be ≥ `lower`.
  @inline(__always)
  func isBelowUpper(_ key: UnsafeRawBufferPointer) -> Bool {
    switch kind {
    case .unbounded: true
    case .bounded: compareBytes(key, upper) < 0
    case .single: compareBytes(key, lower) == 0
    }
  }

  func contains(_ key: UnsafeRawBufferPointer) -> Bool { compareBytes(key, lower) >= 0 && isBelowUpper(key) }
}
