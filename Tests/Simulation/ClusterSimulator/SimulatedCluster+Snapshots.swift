// The threads that serve, write and install snapshots. The core decides when each of them works.

import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailRaft
import NeedletailServices
import NeedletailSimulator

struct SnapshotTransfers {
  /// Snapshots that peers fetch from this process. An idle one is released after a while.
  var served: [(id: UInt64, image: StoreImage, asked_ns: Int64)] = []
  /// The downloaded bytes.
  var file: [UInt8]?
  /// The download thread completes its jobs in order.
  var busyUntil_ns: Int64 = 0
  var isInstalling = false
  /// The store is replaced, and waits for its checkpoint.
  var isReplaced = false
}

extension SimulatedCluster {
  // MARK: The source

  func releaseIdleSnapshots(_ process: SimulatedProcess) {
    process.transfers.served.removeAll { now_ns > $0.asked_ns + 1_000_000_000 }
  }

  func snapshotChunk(_ request: SnapshotRequest, _ process: SimulatedProcess) throws -> Response {
    guard !request.isFinished else {
      process.transfers.served.removeAll { $0.id == request.snapshotID }
      return .success([])
    }
    if hasRandomFaults, random.chance(perMille: 20) { return .failure(.tooManyRequests) }
    if request.snapshotID == 0 {
      process.transfers.served.append((random.next() | 1, try process.tree.image(), now_ns))
    }
    guard
      let place = process.transfers.served.lastIndex(where: { request.snapshotID == 0 || $0.id == request.snapshotID })
    else { return .failure(StatusError(.notFound, "the snapshot was released")) }
    process.transfers.served[place].asked_ns = now_ns
    let (id, image, _) = process.transfers.served[place]
    let (offset, end) = (Int(request.offset), Int(request.offset) + Int(request.limit))
    guard offset <= image.bytes.count else { return .failure(StatusError(.outOfRange, "the offset is beyond the end")) }
    return image.bytes[offset..<min(end, image.bytes.count)].withUnsafeBytes { blob in
      var response = SnapshotResponseView()
      (response.snapshotID, response.offset, response.blob) = (id, request.offset, blob)
      // Like a server, the source knows the size only when it has produced the last chunk.
      if end > image.bytes.count { response.fileBytes = UInt64(image.bytes.count) }
      return .success(response.encoded())
    }
  }

  // MARK: The download

  private func complete(_ event: MemberEvent, _ member: SimulatedMember, _ process: SimulatedProcess) {
    process.transfers.busyUntil_ns = max(process.transfers.busyUntil_ns, now_ns) + random.between(member.disk_ns) / 10
    schedule(.deliver(event), member, after: process.transfers.busyUntil_ns - now_ns)
  }

  func write(
    _ chunk: SnapshotDownload.Chunk, of transfer: TransferID, _ member: SimulatedMember, _ process: SimulatedProcess
  ) {
    let isFull = member.pages.spaceLimit != .max
    var file = process.transfers.file.take() ?? []
    let range = Int(chunk.offset)..<Int(chunk.offset) + chunk.bytes.count
    file += repeatElement(0, count: max(0, range.upperBound - file.count))
    if !isFull { file.replaceSubrange(range, with: chunk.bytes) }
    process.transfers.file = file
    complete(.chunkWritten(transfer, failure: isFull ? "no space left" : nil), member, process)
  }

  func verify(_ transfer: TransferID, _ member: SimulatedMember, _ process: SimulatedProcess) {
    func word(_ place: Int) -> UInt64 {
      Array((process.transfers.file ?? []).dropFirst(10 * place + 2).prefix(8)).number
    }
    let last = EntryID(term: word(StoreWord.appliedTerm), index: word(StoreWord.appliedIndex))
    let isUnreadable = hasRandomFaults && random.chance(perMille: 50)
    complete(
      .verified(transfer, isUnreadable ? .failure(PeerError("read error")) : .success(last)), member, process)
  }

  /// Schedules the write of the history file. The file changes only on completion, so an earlier crash loses `history`.
  func save(_ history: HistoryRecord, _ member: SimulatedMember) {
    schedule(.saveHistory(history), member, after: random.between(member.disk_ns))
  }

  func finishSaving(_ history: HistoryRecord, _ member: SimulatedMember, _ process: SimulatedProcess) {
    let isFull = member.pages.spaceLimit != .max
    if !isFull { member.directory?.store(history: history) }
    process.inbox.deliver(.historySaved(failure: isFull ? "no space left" : nil))
  }

  /// Some installs fail, and power can fail at each step.
  func install(_ member: SimulatedMember, _ process: SimulatedProcess) throws {
    if let file = process.transfers.file.take(), !hasRandomFaults || !random.chance(perMille: 100) {
      try replaceStore(with: StoreImage(bytes: file), member, process)
    }
    if process.transfers.isReplaced {
      // Requests are served between the install and its checkpoint.
      guard random.chance(perMille: 500), !interruptsInstall(member), try checkpoint(member, process),
        !interruptsInstall(member)
      else { return }
      if process.node.isRescuing {
        member.isTreeDamaged = false
        faults[.treeReplaced] += 1
      }
    }
    (process.transfers.isInstalling, process.transfers.isReplaced) = (false, false)
    try process.apply.publisher.finishInstall()
  }

  private func replaceStore(with image: StoreImage, _ member: SimulatedMember, _ process: SimulatedProcess) throws {
    let (index, copy) = try image.read()
    do { try process.apply.publisher.install(copy) } catch DatabaseError.noSpace { return }
    if disaster == nil {
      try invariants.check(config: process.apply.applier.members.config, at: index, of: member.description)
    }
    if !member.isTreeDamaged { try process.tree.check() }
    try process.apply.publishInstall()
    process.transfers.isReplaced = true
    faults[.snapshotInstalled] += 1
  }

  private func interruptsInstall(_ member: SimulatedMember) -> Bool {
    guard hasRandomFaults, random.chance(perMille: 100) else { return false }
    faults[.installCut] += 1
    stop(member, powerCut: true)
    return true
  }
}
