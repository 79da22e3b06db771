// The counters of the v2 endpoint /v2/stats/store, since the server started.
import Glibc
import NeedletailMVCC
import Synchronization

package final class V2Metrics: Sendable {
  package enum Kind: Int, CaseIterable, Sendable {
    case gets, sets, delete, update, create, compareAndSwap, compareAndDelete

    package init(_ action: V2Command.Action) {
      switch action {
      case .set: self = .sets
      case .create, .createInOrder: self = .create
      case .update: self = .update
      case .compareAndSwap: self = .compareAndSwap
      case .delete, .sync: self = .delete
      case .compareAndDelete: self = .compareAndDelete
      }
    }
  }

  private final class Counts: Sendable {
    let succeeded = Atomic<UInt64>(0)
    let failed = Atomic<UInt64>(0)
  }

  private let counts = Kind.allCases.map { _ in Counts() }
  let expired = Atomic<UInt64>(0)
  let watchers = Atomic<UInt64>(0)
  package let started_ns = V2Clock.now_ns()

  package func count(_ kind: Kind, isSuccess: Bool) {
    let counts = counts[kind.rawValue]
    if isSuccess {
      counts.succeeded.wrappingAdd(1, ordering: .relaxed)
    } else {
      counts.failed.wrappingAdd(1, ordering: .relaxed)
    }
  }

  package var text: String {
    var fields = Kind.allCases.flatMap { kind in
      let counts = counts[kind.rawValue]
      return [
        "\"\(kind)Success\":\(counts.succeeded.load(ordering: .relaxed))",
        "\"\(kind)Fail\":\(counts.failed.load(ordering: .relaxed))",
      ]
    }
    fields.append("\"expireCount\":\(expired.load(ordering: .relaxed))")
    fields.append("\"watchers\":\(watchers.load(ordering: .relaxed))")
    return "{" + fields.joined(separator: ",") + "}"
  }
}

/// The wall clock, by which v2 keys expire.
package enum V2Clock {
  package static func now_ns() -> Int64 {
    var now = timespec()
    clock_gettime(CLOCK_REALTIME, &now)
    return Int64(now.tv_sec) * 1_000_000_000 + Int64(now.tv_nsec)
  }
}
