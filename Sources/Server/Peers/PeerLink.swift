// What this member has to another: a connection for entries and one for all that must not wait behind them. Only what was dialled
// here carries messages; what the other has dialled is read. So no two connections are ever in each other's way.
import NeedletailRaft
import NeedletailServices
import NeedletailThreads
import Synchronization

final class PeerLink {
  struct Line {
    var socket: PeerSocket?
    var isDialling = false
    var dialledAt_ns: UInt64 = 0
    /// How long after the last attempt the next one comes.
    var pause_ns = PeerLink.firstPause_ns
    /// Which of its addresses is next.
    var turn = 0
  }

  static let firstPause_ns: UInt64 = 50_000_000
  private static let lastPause_ns: UInt64 = 1_000_000_000
  /// What may wait for a peer that does not take it: Raft bounds its entries itself.
  private static let controlMax = 4 << 20
  private static let dataMax = 96 << 20

  let peer: UInt64
  var urls: [String]
  /// Where it has said that it is, which may be newer than this member's table.
  var toldURLs: [String] = []
  var lines = [Line](repeating: Line(), count: 2)
  /// Since when both directions work; 0: they don't.
  var activeSince_ns: UInt64 = 0
  /// Said once, until it works again.
  var complaint = ""
  /// Another process than the one that was reached says that it is this member, since then.
  private var rival: (life: UInt64, since_ns: UInt64) = (0, 0)
  let figures: PeerFigures

  init(_ peer: UInt64, _ urls: [String]) {
    self.peer = peer
    figures = PeerFigures(peer)
    self.urls = urls
  }

  var isUp: Bool { lines.allSatisfy { $0.socket?.phase == .open } }

  /// Why a process that says it is this member is not believed: another one was reached at the member's address. That may have ended
  /// without a word, so the new one is sent away for good only when the old one goes on answering.
  func objection(toLife life: UInt64, now_ns: UInt64) -> PeerRefusal? {
    guard life != 0, let socket = lines[0].socket, socket.phase == .open, !socket.hasFailed, socket.life != life else {
      return nil
    }
    if rival.life != life { rival = (life, now_ns) }
    guard socket.answeredPing_ns > rival.since_ns else {
      socket.ping(now_ns: now_ns)
      return PeerRefusal(.other, "another process with this member ID is still connected")
    }
    return PeerRefusal(
      .copied,
      "member \(String(peer, radix: 16)) is already running elsewhere, and this data directory is a copy of its "
        + "directory. To add a member, use needletailctl member add and an empty data directory")
  }

  /// An append without entries must not overtake those with: the follower would refuse it, and get them all again.
  static func channel(of message: Message) -> PeerHello.Channel {
    message.type == .append || message.type == .propose ? .data : .control
  }

  /// False: it is lost.
  func send(_ message: Message) -> Bool {
    let channel = PeerLink.channel(of: message)
    guard let socket = lines[Int(channel.rawValue)].socket, socket.phase == .open, !socket.hasFailed,
      socket.backlog < (channel == .control ? PeerLink.controlMax : PeerLink.dataMax)
    else {
      figures.failures.wrappingAdd(1, ordering: .relaxed)
      return false
    }
    socket.send(.message) { PeerFrame.write(message, to: &$0) }
    return true
  }

  /// The address to dial for a connection that is missing; nil where nothing is due.
  func nextURL(_ channel: Int, now_ns: UInt64) -> String? {
    guard lines[channel].socket == nil, !lines[channel].isDialling, !urls.isEmpty || !toldURLs.isEmpty,
      now_ns >= lines[channel].dialledAt_ns + lines[channel].pause_ns
    else { return nil }
    lines[channel].isDialling = true
    lines[channel].dialledAt_ns = now_ns
    lines[channel].turn += 1
    let all = urls + toldURLs.filter { !urls.contains($0) }
    return all[(lines[channel].turn - 1) % all.count]
  }

  func connected(_ channel: Int) { lines[channel].pause_ns = PeerLink.firstPause_ns }

  func lost(_ channel: Int) {
    lines[channel].socket = nil
    lines[channel].isDialling = false
    // With some noise, so that members don't dial in step. After `dialSoon` there was no pause that could grow.
    let longer = max(lines[channel].pause_ns, PeerLink.firstPause_ns / 2) * UInt64.random(in: 160...240) / 100
    lines[channel].pause_ns = min(longer, PeerLink.lastPause_ns)
    guard activeSince_ns != 0 else { return }
    activeSince_ns = 0
    figures.isActive.store(false, ordering: .relaxed)
    figures.disconnections.wrappingAdd(1, ordering: .relaxed)
  }

  /// The other has just reached us: so will we.
  func dialSoon() { for i in lines.indices { lines[i].pause_ns = 0 } }
}
