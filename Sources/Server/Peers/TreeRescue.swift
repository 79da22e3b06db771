// Another member's data for one whose tree is damaged or gone, fetched before it starts. It takes no part in the cluster meanwhile. Its
// log stays, and with it all that it has promised to others: entries behind the snapshot are applied to it, as to any tree.
import Glibc
import Logging
import NeedletailMember
import NeedletailMessages

package struct TreeRescue {
  private static let patience_ms: Int32 = 10_000
  private static let failuresMax = 10

  private let directory: DataDirectory
  private let security: PeerSecurity?
  private let logger: Logger

  /// Takes the directory's lock until `close`. `log`: where the log lies, if not there.
  package init(_ path: String, log: String?, _ security: PeerSecurity?, _ logger: Logger) throws(RecoveryError) {
    directory = try DataDirectory(path, log: log)
    self.security = security
    self.logger = logger
  }

  package func close() { directory.close() }

  /// Has the next start begin with a snapshot of one of the members that are reached there. False where none gives one: then nothing
  /// has changed.
  package func fetch(from urls: [String]) -> Bool {
    let install = SnapshotInstall(directory)
    for url in urls {
      do {
        try fetch(url, to: install.downloadPath)
        try install.prepare()
        try install.setTreeAside()
        logger.notice("fetched another member's data", metadata: ["remote-peer-url": "\(url)"])
        return true
      } catch {
        unlink(install.downloadPath)
        logger.warning("failed to fetch data from a peer", metadata: ["remote-peer-url": "\(url)", "why": "\(error)"])
      }
    }
    return false
  }

  private func fetch(_ url: String, to path: String) throws(PeerFrameError) {
    let identity = directory.identity
    let peer = try PeerQuestion.ask(url, security)
    guard peer.clusterID == identity.clusterID else { throw PeerFrameError("the peer belongs to another cluster") }
    guard peer.from != identity.memberID else { throw PeerFrameError("the peer has this member's ID") }
    let talk = try PeerConversation(url, security, patience_ms: TreeRescue.patience_ms)
    var hello = PeerHello(clusterID: identity.clusterID, from: identity.memberID, to: peer.from)
    (hello.channel, hello.diskID) = (.data, directory.identityFile.diskID)
    talk.socket.send(.hello) { $0 += hello.bytes }
    guard try talk.next().kind == .hello else { throw PeerFrameError("the peer sent no handshake") }
    talk.socket.phase = .open
    let download = try SnapshotDownload(path)
    var (number, failures) = (UInt64(0), 0)
    func ask(_ request: SnapshotRequest) throws(PeerFrameError) -> (part: ArraySlice<UInt8>?, refusal: String) {
      number += 1
      talk.socket.send(.call) { out in
        out.appendNumber(number)
        out.appendNumber(UInt64(RPC.snapshot.methodNumber))
        out += request.encoded()
      }
      return try answer(talk, number)
    }
    while let request = download.next {
      let body = try ask(request)
      if let part = body.part {
        try download.take(part)
        failures = 0
        continue
      }
      failures += 1
      guard failures < TreeRescue.failuresMax else { throw PeerFrameError(body.refusal) }
      usleep(200_000)
    }
    if let last = download.last { _ = try? ask(last) }
  }

  private func answer(
    _ talk: PeerConversation, _ number: UInt64
  ) throws(PeerFrameError) -> (part: ArraySlice<UInt8>?, refusal: String) {
    while true {
      let frame = try talk.next()
      guard frame.kind == .answer else { continue }
      var reader = PeerReader(frame.body)
      guard try reader.number() == number else { continue }
      let (status, rest) = (try reader.number(), frame.body.dropFirst(16))
      return status == 0 ? (rest, "") : (nil, String(decoding: rest, as: UTF8.self))
    }
  }
}
