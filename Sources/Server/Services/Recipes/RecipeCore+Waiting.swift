// A call's position in its queue, and its completion.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

extension RecipeCore {
  // MARK: Waiting

  private enum Standing {
    /// The call's key was deleted.
    case lost
    case first(ResponseHeader, modRevision: Int64)
    case behind([UInt8], at: UInt64)
  }

  /// What a call has completed since it saw that its key is first. Either shows that the view is current.
  enum Confirmation { case readIndex, claim }

  /// Checks the call's position, and takes its next step.
  func advance(_ call: RecipeCall, after confirmation: Confirmation? = nil) {
    guard let place = call.place else { return }
    if call.isAbandoned { return forget(call) }
    do throws(StatusError) {
      switch try standing(place, behind: call.before?.place) {
      case .lost: lose(call)
      case .behind(let key, let revision): wait(call, place, for: key, after: revision)
      case .first(let header, let modRevision):
        // One claim is enough. Otherwise, calls at two members could overwrite each other's claims forever.
        if confirmation != .claim, modRevision != keys[place.key]?.written?.modRevision, !mutant(.winsWithoutClaim) {
          propose(.transaction(place.claiming), for: call, .claiming)
        } else if confirmation == nil, call.hasWaited, !isOnlyMember, !mutant(.winsUnconfirmed) {
          confirm(call)
        } else {
          won(call, place, header)
        }
      }
    } catch {
      fail(call, error)
    }
  }

  /// A call that waits for its claim checks its position when the result arrives.
  func queueChanged(for call: RecipeCall) { if !call.step.awaitsWrite { advance(call) } }

  /// `neighbour` is the likely predecessor. If its key still exists, the queue is not scanned.
  private func standing(_ place: QueueEntry, behind neighbour: QueueEntry?) throws(StatusError) -> Standing {
    try withView { (view) throws(StatusError) in
      guard let own = try pair(of: place, view) else { return .lost }
      if let neighbour, try pair(of: neighbour, view) != nil {
        return .behind(neighbour.key, at: view.word(StoreWord.revision))
      }
      queueReads += 1
      let before = try store.pairs(view, place.prefix, place.prefixEnd) { query in
        query.maxCreateRevision = place.revision - 1
        query.target = .create
        query.order = .descend
        query.limit = 1
        query.keysOnly = true
      }
      // Ignore the scan for a key of revision 1. No key can precede it, and a `maxCreateRevision` of 0 filters nothing.
      guard place.revision > 1, let last = before.first else {
        return .first(header(view), modRevision: own.modRevision)
      }
      return .behind(last.key, at: view.word(StoreWord.revision))
    }
  }

  /// Nil if the key no longer has the entry's create revision.
  private func pair(of place: QueueEntry, _ view: SnapshotView) throws(StatusError) -> KeyValue? {
    try store.pairs(view, place.key, []) { $0.keysOnly = true }.first { $0.createRevision == place.revision }
  }

  /// Links the call after the last local call of its queue.
  func linkIntoQueue(_ call: RecipeCall, _ place: QueueEntry) {
    if let last = queueTails[place.prefix] {
      // A key that the lease already had may be anywhere in the queue. Such a call stays unlinked and scans the queue.
      guard let there = last.place, there.revision < place.revision else { return }
      last.after = call
      call.before = last
    }
    queueTails[place.prefix] = call
  }

  private func unlinkFromQueue(_ call: RecipeCall) {
    call.after?.before = call.before
    call.before?.after = call.after
    if let prefix = call.place?.prefix, queueTails[prefix] === call { queueTails[prefix] = call.before }
    call.before = nil
    call.after = nil
  }

  private func wait(_ call: RecipeCall, _ place: QueueEntry, for key: [UInt8], after revision: UInt64) {
    call.step = .waiting
    call.hasWaited = true
    keys[place.key]?.sawBehindAnother()
    if call.ownWatch == nil { call.ownWatch = watch(place.key, after: revision, skipsPuts: true, for: .own(call)) }
    unwatch(&call.predecessorWatch)
    call.predecessorWatch = watch(key, after: revision, skipsPuts: true, for: .predecessor(call))
  }

  // MARK: Winning

  /// The only member's view is always current. A learner could be ahead of the only voter.
  private var isOnlyMember: Bool { inbox.status.isOnlyMember.load(ordering: .relaxed) }

  private func confirm(_ call: RecipeCall) {
    guard call.step != .confirming else { return }
    call.step = .confirming
    inbox.afterReadIndex { [post, number = call.number] in post(.callConfirmed(call: number, unless: $0)) }
  }

  func confirmed(_ call: RecipeCall, unless rejection: StatusError?) {
    guard call.step == .confirming else { return }
    if rejection == nil { advance(call, after: .readIndex) } else { postponeWin(call) }
  }

  /// The member has no quorum. The call keeps its place, because its client has set no limit on the wait.
  func postponeWin(_ call: RecipeCall) {
    call.step = .waiting
    retries.append(.win(call: call.number))
  }

  private func won(_ call: RecipeCall, _ place: QueueEntry, _ now: ResponseHeader) {
    if !mutant(.winKeepsCleanup) { keys[place.key]?.keep() }
    if call.isCampaign {
      var response = CampaignResponse()
      response.header = call.entered
      response.leader = LeaderKey(
        name: Array(place.prefix.dropLast()), key: place.key, revision: place.revision, lease: call.lease)
      finish(call, response)
    } else {
      var response = LockResponse()
      response.header = call.hasWaited ? now : call.entered
      response.key = place.key
      finish(call, response)
    }
  }

  // MARK: Completion

  func finish(_ call: RecipeCall, _ message: some ProtoEncodable) {
    if !call.isAbandoned { sink.respond(call.reply, message) }
    forget(call)
  }

  func fail(_ call: RecipeCall, _ error: StatusError) {
    if !call.isAbandoned { sink.reject(call.reply, error.asRecipe) }
    forget(call)
  }

  /// The call's key was deleted.
  func lose(_ call: RecipeCall) {
    if let place = call.place { keys[place.key]?.lost(place) }
    fail(call, call.isCampaign ? .notLeader : .sessionExpired)
  }

  /// Fails the call at once. If it has a write in flight, it stays until the result shows whether to clean up.
  func abandon(_ call: RecipeCall, _ why: StatusError) {
    guard !call.isAbandoned else { return }
    sink.reject(call.reply, why)
    endPatience(call)
    call.isAbandoned = true
    guard call.step.awaitsWrite else { return forget(call) }
    // A write that still waits for a leader could enter the queue long after its client has moved to another member.
    if !mutant(.cancelledCallEnters) { host.withdraw(Self.address(call.number)) }
  }

  private func endPatience(_ call: RecipeCall) {
    let name = CallID(call.reply)
    guard call.reply.isPatient, patient[name.connection]?[name.stream] === call else { return }
    patient[name.connection]?[name.stream] = nil
    if patient[name.connection]?.isEmpty == true { patient[name.connection] = nil }
  }

  /// Ends the call. If it was the last to use its key, and none has won, the key is deleted.
  func forget(_ call: RecipeCall) {
    guard calls.removeValue(forKey: call.number) != nil else { return }
    unlinkFromQueue(call)
    endPatience(call)
    unwatch(&call.ownWatch)
    unwatch(&call.predecessorWatch)
    host.release(call.request)
    guard let key = call.place?.key else { return }
    keys[key]?.callCount -= 1
    cleanUp(key)
  }
}
