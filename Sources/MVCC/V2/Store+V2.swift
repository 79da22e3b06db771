// The read side of the v2 API.
import NeedletailBackend
import NeedletailSystem

package struct V2Query: Sendable {
  package var path: V2Path
  package var isRecursive = false
  /// The time from which remaining TTLs are computed.
  package var now_ns: Int64

  package init(_ path: V2Path, isRecursive: Bool = false, now_ns: Int64) {
    self.path = path
    self.isRecursive = isRecursive
    self.now_ns = now_ns
  }
}

extension Store {
  private func v2(_ view: SnapshotView) -> V2View {
    V2View(tree: view.tree(named: V2Row.treeName).map { view.tree($0) })
  }

  /// Appends the response to a get. Throws `scanLimitExceeded` if the listing has more than `nodesMax` nodes, and
  /// `answerTooLarge` beyond about `bytesMax`.
  package func getV2(
    _ view: SnapshotView, _ query: V2Query, nodesMax: Int, bytesMax: Int = .max,
    goesOn: @escaping ContinuationCheck = { true },
    into out: inout OutBuffer
  ) throws(MVCCError) {
    let v2 = v2(view)
    do {
      let node = try v2.existing(query.path)
      var listing = V2Listing(
        view: v2, isRecursive: query.isRecursive, now_ns: query.now_ns, nodesLeft: nodesMax, nodesMax: nodesMax,
        bytesMax: min(bytesMax, bufferedResponseLimit), goesOn: goesOn)
      V2ResponseHeader(status: 200, index: try v2.index).append(to: &out)
      out.append("{\"action\":\"get\",\"node\":")
      try listing.append(node, query.path, to: &out)
      out.append("}\n")
    } catch let failure as V2Failure {
      failure.append(to: &out)
    } catch let error as MVCCError {
      throw error
    } catch {
      throw .corrupt("a v2 get: \(error)")
    }
  }

  package func v2Index(_ view: SnapshotView) throws(MVCCError) -> UInt64 { try v2(view).index }

  /// The next expiry time in nanoseconds since 1970, or nil if no key has a TTL.
  package func nextV2Expiry(_ view: SnapshotView) throws(MVCCError) -> Int64? { try v2(view).nextExpiry()?.time_ns }

  /// Calls `body` with the events from `index` on, oldest first, until it returns false. Throws etcd's error if the
  /// event at `index` is no longer retained.
  package func forEachV2Event(
    _ view: SnapshotView, from index: UInt64, _ body: (V2Event) -> Bool
  ) throws {
    let v2 = v2(view)
    let last = try v2.index
    guard index <= last else { return }
    let first = last > V2Event.kept ? last - V2Event.kept + 1 : 1
    guard index >= first else {
      throw V2Failure(.historyCleared, "the requested history has been cleared [\(first)/\(index)]", index: last)
    }
    for number in index...last {
      guard let row = try v2.find(V2Row.event(number)) else {
        throw MVCCError.corrupt("no event \(number) of the v2 API")
      }
      guard body(try V2Event(number, row: row)) else { return }
    }
  }
}
