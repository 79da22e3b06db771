// The two connections that a member dials to a peer: one for entries, and one for all that must not wait behind them. A member
// sends messages only on connections that it has dialed, so two connections are never in each other's way.
import NeedletailRaft

struct PeerLink {
  struct Line {
    var connection: ConnectionID?
    /// The handshake has succeeded.
    var isOpen = false
    var isDialing = false
    var dialed_ns: UInt64 = 0
    /// Between the last attempt and the next.
    var pause_ns: UInt64 = 0
    /// Selects the next URL.
    var attempts = 0
  }

  let peer: NodeID
  var urls: [String]
  /// Where the peer has said that it is, which may be newer than this member's table.
  var announcedURLs: [String] = []
  /// By `PeerHello.Channel`.
  private(set) var lines = [Line(), Line()]
  var version = PeerVersion.first
  /// Since when both lines are open.
  private(set) var activeSince_ns: UInt64?
  /// Since when the control line is not open.
  private(set) var muteSince_ns: UInt64?
  /// Logged once, until the link works again.
  var complaint = ""
  /// Another process than the one that was reached claims this member ID, since that time.
  var rival: (incarnation: UInt64, since_ns: UInt64)?
  /// The peer has rejected this member because they began with different data.
  var hasOtherOrigin = false

  init(_ peer: NodeID, _ urls: [String], now_ns: UInt64) { (self.peer, self.urls, muteSince_ns) = (peer, urls, now_ns) }

  /// An append without entries must not overtake those with entries: the follower would reject it, and receive them all again.
  static func channel(of message: Message) -> PeerHello.Channel {
    message.type == .append || message.type == .propose ? .data : .control
  }

  func connection(_ channel: PeerHello.Channel) -> ConnectionID? {
    let line = lines[Int(channel.rawValue)]
    return line.isOpen ? line.connection : nil
  }

  /// Nil if the line is connected or being dialed, or there is no URL.
  func dialDue_ns(_ channel: PeerHello.Channel) -> UInt64? {
    let line = lines[Int(channel.rawValue)]
    guard line.connection == nil, !line.isDialing, !urls.isEmpty || !announcedURLs.isEmpty else { return nil }
    return line.dialed_ns + line.pause_ns
  }

  /// Returns the URL to dial.
  mutating func beginDial(_ channel: PeerHello.Channel, now_ns: UInt64) -> String {
    let (i, all) = (Int(channel.rawValue), urls + announcedURLs.filter { !urls.contains($0) })
    (lines[i].isDialing, lines[i].dialed_ns) = (true, now_ns)
    defer { lines[i].attempts += 1 }
    return all[lines[i].attempts % all.count]
  }

  /// False if the line has not asked for the connection.
  mutating func connected(_ channel: PeerHello.Channel, _ connection: ConnectionID) -> Bool {
    let i = Int(channel.rawValue)
    guard lines[i].isDialing else { return false }
    (lines[i].isDialing, lines[i].connection) = (false, connection)
    return true
  }

  /// True if the link has become active.
  mutating func opened(_ channel: PeerHello.Channel, now_ns: UInt64) -> Bool {
    let i = Int(channel.rawValue)
    (lines[i].isOpen, lines[i].pause_ns, hasOtherOrigin) = (true, 0, false)
    if channel == .control { muteSince_ns = nil }
    guard activeSince_ns == nil, lines.allSatisfy(\.isOpen) else { return false }
    (activeSince_ns, complaint) = (now_ns, "")
    return true
  }

  /// The pause grows from 50 ms to a second. `noise` keeps members from dialing in step. True if the link was active.
  mutating func lost(_ channel: PeerHello.Channel, second_ns: UInt64, noise: UInt64, now_ns: UInt64) -> Bool {
    let i = Int(channel.rawValue)
    (lines[i].connection, lines[i].isOpen, lines[i].isDialing) = (nil, false, false)
    lines[i].pause_ns = min(max(lines[i].pause_ns, second_ns / 40) * (160 + noise % 81) / 100, second_ns)
    if channel == .control { muteSince_ns = muteSince_ns ?? now_ns }
    return activeSince_ns.take() != nil
  }

  /// The peer has just reached this member, so it is up.
  mutating func dialSoon() { for i in lines.indices { lines[i].pause_ns = 0 } }
}

/// Where requests for a peer go.
struct PeerRoute {
  let connection: ConnectionID
  let version: PeerVersion
}

/// Which members this one is connected to, at one moment. Every set includes the member itself.
struct PeerLiveness {
  let id: NodeID
  let peers: [(id: NodeID, activeSince_ns: UInt64, heard_ns: UInt64)]

  func connected(since_ns: UInt64) -> Set<NodeID> {
    Set(peers.filter { $0.activeSince_ns <= since_ns }.map(\.id) + [id])
  }

  /// Those that are connected and have sent something after that time.
  func live(since_ns: UInt64) -> Set<NodeID> { Set(peers.filter { $0.heard_ns > since_ns }.map(\.id) + [id]) }
}
