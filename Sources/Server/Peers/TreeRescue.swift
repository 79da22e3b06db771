// Another member's data for one whose tree is damaged or gone, fetched before it starts. It takes no part in the cluster meanwhile. Its
// log stays, and with it all that it has promised to others: entries behind the snapshot are applied to it, as to any tree.
import Glibc
import Logging
import NeedletailMember
import NeedletailThreads
import NeedletailWAL

package struct TreeRescue {
  private static let patience_ms: Int32 = 10_000
  private static let failuresMax = 50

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
        try checkAgainstLog(install.downloadPath)
        try install.prepare()
        try install.setTreeAside()
        // The data that this member began with is gone.
        directory.store(origin: 0)
        logger.notice("fetched another member's data", metadata: ["remote-peer-url": "\(url)"])
        return true
      } catch {
        unlink(install.downloadPath)
        logger.warning("failed to fetch data from a peer", metadata: ["remote-peer-url": "\(url)", "why": "\(error)"])
      }
    }
    return false
  }

  private func fetch(_ url: String, to path: String) throws(PeerError) {
    let identity = directory.identity
    let peer = try PeerQuestion.ask(url, security)
    guard peer.clusterID == identity.clusterID else { throw PeerError("the peer belongs to another cluster") }
    guard peer.from != identity.memberID else { throw PeerError("the peer has this member's ID") }
    let talk = try PeerConversation(url, security, patience_ms: TreeRescue.patience_ms)
    var hello = PeerHello(clusterID: identity.clusterID, from: identity.memberID, to: peer.from)
    (hello.channel, hello.diskID) = (.data, directory.identityFile.diskID)
    _ = try talk.shakeHands(hello)
    try download(talk, to: SnapshotFile(path))
  }

  private func download(_ talk: PeerConversation, to file: SnapshotFile) throws(PeerError) {
    var download = SnapshotDownload(ConsensusOptions())
    defer {
      if let request = download.release() { talk.socket.send(.request(request)) }
      talk.socket.flush()
    }
    var failures = 0
    while !download.isComplete {
      while let request = download.next(now_ns: monotonicNanoseconds()) { talk.socket.send(.request(request)) }
      guard download.requestsInFlight > 0 else {
        // The download pauses after a rejection.
        usleep(50_000)
        continue
      }
      guard case .response(let response) = try talk.next() else { continue }
      switch download.receive(response, now_ns: monotonicNanoseconds()) {
      case .chunk(let chunk):
        try file.write(chunk)
        failures = 0
      case .rejected where failures < Self.failuresMax: failures += 1
      case .rejected(let why), .failed(let why): throw PeerError(why)
      case .ignored: break
      }
    }
  }

  /// A peer may lag so far that this member's log cannot continue its data.
  private func checkAgainstLog(_ path: String) throws(PeerError) {
    var options = WALOptions()
    options.storeID = directory.identityFile.logID
    let needed = LogOpener(directory: directory.logPath, options: options, makeDevice: nil).firstContinuedIndex()
    let index = try SnapshotFile.appliedIndex(path)
    guard index >= needed else {
      throw PeerError("the peer's data ends at entry \(index), but this member's log begins after entry \(needed)")
    }
  }
}
