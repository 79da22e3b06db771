// The effects that the core can request of its driver. They start in order, and none calls back into the core.
import NeedletailMVCC
import NeedletailMessages
import NeedletailRaft

package enum MemberEffect {
  case publish(MemberView)
  /// If `status` is 0, `body` is the response message. Otherwise it is the error text.
  case respond(ReplyAddress, status: UInt32, body: [UInt8])
  /// Counts proposals that the core has created as pending. Clients' proposals are counted at their admission.
  case charge(count: Int, bytes: Int)
  case release(count: Int, bytes: Int, quota: Claim)
  case grantReads(ticket: UInt64)
  case authorize(MemberRequest)
  case serve(ServiceWork)
  case peer(PeerEffect)
  case storage(StorageEffect)
  case record(Measurement)
  case log(LogRecord)
  /// This member no longer leads, or no other member can.
  case resigned
  case exit(MemberExit)
}

package enum PeerEffect {
  case dial(PeerLine, url: String)
  /// The handshake has succeeded, so large frames are allowed.
  case accept(ConnectionID, peer: NodeID)
  case send(ConnectionID, PeerMessage)
  /// Closes the connection after its queued frames are sent, and reports the close.
  case finish(ConnectionID)
  case close(ConnectionID)
}

package enum StorageEffect {
  /// `mayBlock`: no peer waits for this member's heartbeats, so the driver may apply the entries itself.
  case apply(ProposalList, mayBlock: Bool)
  case checkpoint
  /// The first chunk of a transfer creates the file.
  case writeChunk(TransferID, SnapshotDownload.Chunk)
  case verify(TransferID)
  /// Installs the verified file after all entries of earlier effects, and deletes it.
  case install
  case discard
  /// Writes the history file. Only one write is in flight at a time.
  indirect case saveHistory(HistoryRecord)
}

/// Reads of the store. The response goes directly to the request's origin.
package enum ServiceWork {
  /// A peer's request for a hash or a snapshot chunk.
  case peerRequest(MemberRequest)
  /// Adds the lease's keys to the response.
  case leaseKeys(MemberRequest, LeaseResponse)
  case leaseList([ReplyAddress], LeaseTable.Expiries, ResponseHeader)
}

package enum MemberExit {
  /// The core accepts no more events.
  case stopped
  case failed(String)
  /// As `failed`, after the driver has saved the record.
  indirect case superseded(String, HistoryRecord)
  /// The process must stop. The core runs until it receives `stop`.
  case removed(String)
}

package enum Measurement {
  case proposalFailed
  /// The cluster has this member's name and client URLs.
  case published
  case readRound(isRetry: Bool)
  /// The leader changed during a round, or the round was abandoned.
  case readRoundFailed
  /// A round's wait for its confirmation has ended, for whatever reason.
  case readIndexWait(ns: UInt64)
  /// The tickets up to this one wait only for their index to be applied.
  case readsConfirmed(ticket: UInt64, at_ns: UInt64)
  case readsGranted(ticket: UInt64, at_ns: UInt64)
  /// A confirmed round's wait for its index has ended.
  case readApplyWait(ns: UInt64)
  /// A member's read lease has expired while a write waited for it.
  case readLeaseExpired
  /// The time for which holders of read leases have delayed a commit.
  case commitDelay(ns: UInt64)
  case leaseRenewed
  case leaseExpired
  /// The leader has sent its peers no heartbeat for two intervals.
  case heartbeatsLate
  case learnerPromoted
  /// The history's ID is durable.
  case historyKnown
  case logWrite(ns: UInt64)
  case peers([NodeID])
  case peerActive(NodeID, Bool)
  case sendFailed(NodeID)
  case receivingSnapshot(from: NodeID, Bool)
  case roundTrip(NodeID, ns: UInt64)
}

/// The part of the core's state that other threads can read.
package struct MemberView: Equatable {
  package internal(set) var state: MemberState
  var term: UInt64
  var leader: NodeID
  var isLeaderless: Bool
  var isLearner: Bool
  /// See `MemberState.admission`.
  var learnerReads = false
  var isSoleVoter: Bool
  /// See `ReadPath.onlyMember`.
  var isOnlyMember = false
  var isLogFull: Bool
  var logStall_ns: UInt64
  /// See `ReadGate.leaseCovers`. Both are 0 without a lease.
  package internal(set) var leaseEnd_ns: UInt64 = 0
  package internal(set) var leaseFloor: UInt64 = 0
  /// The members with a read lease from this leader.
  var leaseHolders = 0
}

package struct LogRecord: Sendable {
  package enum Level: Sendable { case debug, info, notice, warning, error }
  /// The JSON log writes an integer as a number.
  package typealias Fields = KeyValuePairs<String, any CustomStringConvertible & Sendable>

  package let level: Level
  package let message: String
  package let fields: Fields

  init(_ level: Level, _ message: String, _ fields: Fields = [:]) {
    (self.level, self.message, self.fields) = (level, message, fields)
  }
}

/// The effects of one turn, in order. The driver reuses the buffer.
package struct Effects {
  package var list: [MemberEffect] = []

  package init() {}

  mutating func append(_ effect: MemberEffect) { list.append(effect) }

  mutating func send(_ message: PeerMessage, on connection: ConnectionID) { append(.peer(.send(connection, message))) }

  mutating func respond(to address: ReplyAddress, status: UInt32 = 0, _ body: [UInt8]) {
    guard let (connection, number) = address.peerRequest else {
      return append(.respond(address, status: status, body: body))
    }
    send(.response(PeerResponse(number: number, status: status, body: body)), on: connection)
  }

  mutating func reject(_ address: ReplyAddress, _ error: StatusError) {
    respond(to: address, status: error.code.rawValue, Array(error.message.utf8))
  }

  mutating func log(_ level: LogRecord.Level, _ message: String, _ fields: LogRecord.Fields = [:]) {
    append(.log(LogRecord(level, message, fields)))
  }
}

/// IDs are logged in hexadecimal, as etcd logs them.
func hex(_ id: UInt64) -> String { String(id, radix: 16) }
