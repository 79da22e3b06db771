// One response for a grant or revoke that takes several log entries: see UserTable+Duplicates.swift.
//
// A leader change can drop any one entry, and a dropped revoke leaves access behind. The client is therefore told of
// success only after every entry has its result.
import NeedletailMessages
import NeedletailSystem

final class PermissionChange: Sendable {
  /// The client receives the result with the highest rank.
  private enum Rank: Comparable {
    /// A revoke found nothing to remove, because another request had already removed the permission.
    case notGranted
    case applied
    case failed
  }

  private struct State {
    var pending: Int
    var result: (rank: Rank, status: UInt32, body: [UInt8])?
  }

  private let client: ReplyAddress
  private let sink: any ReplySink
  private let state: Guarded<State>

  init(entries: Int, client: ReplyAddress, sink: any ReplySink) {
    self.client = client
    self.sink = sink
    state = Guarded(State(pending: entries))
  }

  /// Records the result of one entry, from any thread. The last call responds to the client.
  func record(status: UInt32, body: [UInt8]) {
    let isNotGranted = body.elementsEqual(StatusError.permissionNotGranted.message.utf8)
    let rank: Rank = status == 0 ? .applied : isNotGranted ? .notGranted : .failed
    let result = state.withLock { state in
      if state.result.map({ $0.rank <= rank }) ?? true { state.result = (rank, status, body) }
      state.pending -= 1
      return state.pending == 0 ? state.result : nil
    }
    guard let result else { return }
    result.body.withUnsafeBytes { sink.reply(to: client, status: result.status, body: $0) }
  }
}
