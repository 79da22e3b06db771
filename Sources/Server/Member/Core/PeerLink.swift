// The two connections that a member dials to a peer: one for entries, and one for messages that must not wait behind
// them. A member sends messages only on connections that it has dialed, so simultaneous dials never conflict.
import NeedletailRaft

struct PeerLink {
  struct Line {
    var connection: ConnectionID?
    /// The handshake has succeeded.
    var isOpen = false
    var isDialing = false
    var dialed_ns: UInt64 = 0
    /// The delay between the last attempt and the next.
    var pause_ns: UInt64 = 0
    /// Selects the next URL.
    var attempts = 0
  }

  let peer: NodeID
  var urls: [String]
  /// The URLs that the peer has announced, which may be newer than this member's table.
  var announcedURLs: [String] = []
  /// Indexed by `PeerHello.Channel`.
  private(set) var lines = [Line(), Line()]
  /// The time since which both lines have been open.
  private(set) var activeSince_ns: UInt64?
  /// The time since which the control line has been closed.
  private(set) var muteSince_ns: UInt64?
  /// The last logged error. It is not logged again until the link has worked.
  var complaint = ""
  /// A process other than the connected one that claims the peer's ID, and the time of its first claim.
  var rival: (incarnation: UInt64, since_ns: UInt64)?
  /// See `PeerRejection.isOpposition`.
  var isOpposed = false

  init(_ peer: NodeID, _ urls: [String], now_ns: UInt64) { (self.peer, self.urls, muteSince_ns) = (peer, urls, now_ns) }

  /// Proposals and all appends use the data connection. If an empty append overtook those with entries, the follower
  /// would reject it, and the leader would send the entries again.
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

  /// False if the line is not being dialed.
  mutating func connected(_ channel: PeerHello.Channel, _ connection: ConnectionID) -> Bool {
    let i = Int(channel.rawValue)
    guard lines[i].isDialing else { return false }
    (lines[i].isDialing, lines[i].connection) = (false, connection)
    return true
  }

  /// True if the link has become active.
  mutating func opened(_ channel: PeerHello.Channel, now_ns: UInt64) -> Bool {
    let i = Int(channel.rawValue)
    (lines[i].isOpen, lines[i].pause_ns, isOpposed) = (true, 0, false)
    if channel == .control { muteSince_ns = nil }
    guard activeSince_ns == nil, lines.allSatisfy(\.isOpen) else { return false }
    (activeSince_ns, complaint) = (now_ns, "")
    return true
  }

  /// The backoff grows from 50 ms to a second, with `noise` as jitter. Returns true if the link was active.
  mutating func lost(_ channel: PeerHello.Channel, second_ns: UInt64, noise: UInt64, now_ns: UInt64) -> Bool {
    let i = Int(channel.rawValue)
    (lines[i].connection, lines[i].isOpen, lines[i].isDialing) = (nil, false, false)
    lines[i].pause_ns = min(max(lines[i].pause_ns, second_ns / 40) * (160 + noise % 81) / 100, second_ns)
    if channel == .control { muteSince_ns = muteSince_ns ?? now_ns }
    return activeSince_ns.take() != nil
  }

  /// Cancels the dial backoff. Called when the peer has connected to this member, which shows that it is up.
  mutating func dialSoon() { for i in lines.indices { lines[i].pause_ns = 0 } }
}

/// The members that this one is connected to, at one moment. Every set includes the member itself.
struct PeerLiveness {
  let id: NodeID
  let peers: [(id: NodeID, activeSince_ns: UInt64, heard_ns: UInt64)]

  func connected(since_ns: UInt64) -> Set<NodeID> {
    Set(peers.filter { $0.activeSince_ns <= since_ns }.map(\.id) + [id])
  }

  /// The connected members that have sent something after `since_ns`.
  func live(since_ns: UInt64) -> Set<NodeID> { Set(peers.filter { $0.heard_ns > since_ns }.map(\.id) + [id]) }
}
