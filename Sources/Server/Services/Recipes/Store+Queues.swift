// Reads the keys of a lock's or an election's queue.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMessages

extension Store {
  /// Reads a range. All locks and elections share the recipe thread, so a scan that would take more than a few
  /// milliseconds is rejected. Threads that may scan for longer pass `goesOn`.
  func pairs(
    _ view: SnapshotView, _ key: [UInt8], _ end: [UInt8], _ goesOn: ContinuationCheck? = nil,
    _ adjust: (inout RangeQuery) -> Void
  ) throws(StatusError) -> [KeyValue] {
    var out = OutBuffer()
    defer { out.free() }
    let failure: StatusError? = key.withUnsafeBytes { key in
      end.withUnsafeBytes { end in
        var query = RangeQuery(key: key, rangeEnd: end)
        adjust(&query)
        do throws(MVCCError) {
          if let goesOn {
            try wholeRange(view, query, goesOn, into: &out)
          } else {
            try range(view, query, into: &out)
          }
          return nil
        } catch .scanLimitExceeded {
          return StatusError(.resourceExhausted, "needletail: the lock or election has too many candidates")
        } catch {
          return StatusError(error)
        }
      }
    }
    if let failure { throw failure }
    do { return try RangeResponse(out.bytes).kvs } catch {
      throw StatusError(.internal, "needletail: malformed range response: \(error)")
    }
  }

  /// The leader of an election. For `goesOn`, see `pairs`.
  func oldestPair(_ view: SnapshotView, _ prefix: [UInt8], _ end: [UInt8], _ goesOn: ContinuationCheck? = nil)
    throws(StatusError) -> KeyValue?
  {
    try pairs(view, prefix, end, goesOn) { query in
      query.target = .create
      query.order = .ascend
      query.limit = 1
    }.first
  }
}
