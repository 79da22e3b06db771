// A call's position in its queue, and its completion.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages
import NeedletailThreads

extension RecipeThread {
  // MARK: Waiting

  enum Standing {
    /// The call's key was deleted.
    case lost
    case first(ResponseHeader)
    case behind([UInt8], at: UInt64)
  }

  /// Checks the call's position, and either responds or waits for its predecessor.
  func advance(_ call: RecipeCall) {
    guard let place = call.place else { return }
    if call.isAbandoned { return forget(call) }
    do throws(StatusError) {
      switch try standing(place, behind: call.before?.place) {
      case .lost: fail(call, call.isCampaign ? .notLeader : .sessionExpired)
      case .first(let header): won(call, place, header)
      case .behind(let key, let revision): wait(call, place, for: key, after: revision)
      }
    } catch {
      giveUp(call, error)
    }
  }

  /// `neighbour` is the likely predecessor. If its key still exists, the queue is not scanned.
  func standing(_ place: QueueEntry, behind neighbour: QueueEntry?) throws(StatusError) -> Standing {
    try withView { (view) throws(StatusError) in
      guard try isThere(place, view) else { return .lost }
      if let neighbour, try isThere(neighbour, view) {
        return .behind(neighbour.key, at: view.word(StoreWord.revision))
      }
      queueReads += 1
      let before = try pairs(view, place.prefix, place.prefixEnd) { query in
        query.maxCreateRevision = place.revision - 1
        query.target = .create
        query.order = .descend
        query.limit = 1
        query.keysOnly = true
      }
      // Ignore the scan for a key of revision 1. No key can precede it, and a `maxCreateRevision` of 0 filters nothing.
      guard place.revision > 1, let last = before.first else { return .first(header(view)) }
      return .behind(last.key, at: view.word(StoreWord.revision))
    }
  }

  private func isThere(_ place: QueueEntry, _ view: SnapshotView) throws(StatusError) -> Bool {
    try pairs(view, place.key, []) { $0.keysOnly = true }.first?.createRevision == place.revision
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

  /// Reads a range. All locks and elections share the recipe thread, so a scan that would take more than a few
  /// milliseconds is rejected. Threads that may scan for longer pass `goesOn`.
  func pairs(
    _ view: SnapshotView, _ key: [UInt8], _ end: [UInt8], _ goesOn: ContinuationCheck? = nil,
    _ adjust: (inout RangeQuery) -> Void
  ) throws(StatusError) -> [KeyValue] {
    var out = OutBuffer()
    defer { out.free() }
    let failure: StatusError? = key.withUnsafeBytes { key in
      end.withUnsafeBytes { end in
        var query = RangeQuery(key: key, rangeEnd: end)
        adjust(&query)
        do throws(MVCCError) {
          if let goesOn {
            try store.wholeRange(view, query, goesOn, into: &out)
          } else {
            try store.range(view, query, into: &out)
          }
          return nil
        } catch .scanLimitExceeded {
          return StatusError(.resourceExhausted, "needletail: the lock or election has too many candidates")
        } catch {
          return StatusError(error)
        }
      }
    }
    if let failure { throw failure }
    do { return try RangeResponse(out.bytes).kvs } catch {
      throw StatusError(.internal, "needletail: malformed range response: \(error)")
    }
  }

  func wait(_ call: RecipeCall, _ place: QueueEntry, for key: [UInt8], after revision: UInt64) {
    call.step = .waiting
    call.hasWaited = true
    if call.ownWatch == nil { call.ownWatch = watch(place.key, after: revision, skipsPuts: true, for: .own(call)) }
    unwatch(&call.predecessorWatch)
    call.predecessorWatch = watch(key, after: revision, skipsPuts: true, for: .predecessor(call))
  }

  func won(_ call: RecipeCall, _ place: QueueEntry, _ now: ResponseHeader) {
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

  /// Fails the call and deletes its key, so that the key does not block others.
  func giveUp(_ call: RecipeCall, _ error: StatusError) {
    fail(call, error)
    if let place = call.place { leave(place) }
  }

  /// Abandons a call whose client no longer waits. It still gets a response, because each address must get exactly one.
  func abandon(_ call: RecipeCall, _ why: StatusError) {
    sink.reject(call.reply, why)
    release(call)
    call.isAbandoned = true
    guard call.step == .waiting else { return }
    forget(call)
    if let place = call.place { leave(place) }
  }

  /// Removes the call from `patient` and drops its reference to its key.
  func release(_ call: RecipeCall) {
    guard !call.isAbandoned else { return }
    if call.reply.isPatient {
      let name = CallID(call.reply)
      if patient[name.connection]?[name.stream] === call {
        patient[name.connection]?[name.stream] = nil
        if patient[name.connection]?.isEmpty ?? false { patient[name.connection] = nil }
      }
    }
    guard let key = call.place?.key, let count = users[key] else { return }
    users[key] = count > 1 ? count - 1 : nil
  }

  func forget(_ call: RecipeCall) {
    guard calls.removeValue(forKey: call.number) != nil else { return }
    unlinkFromQueue(call)
    release(call)
    unwatch(&call.ownWatch)
    unwatch(&call.predecessorWatch)
    callCount.wrappingSubtract(1, ordering: .relaxed)
    byteCount.wrappingSubtract(call.request.byteCount, ordering: .relaxed)
  }

  /// Deletes the key, unless another call still uses it.
  func leave(_ place: QueueEntry) {
    guard users[place.key] == nil else { return }
    let number = nextNumber()
    leaving[number] = place
    guard let rejection = propose(place.leaving, number, by: place.caller, RecipeThread.transact) else { return }
    leaving[number] = nil
    scheduleLeaveRetry(place, rejection)
  }

  func left(_ place: QueueEntry, _ status: UInt32, _ body: [UInt8]) {
    guard status != 0 else { return }
    scheduleLeaveRetry(
      place, StatusError(StatusCode(rawValue: status) ?? .unknown, String(decoding: body, as: UTF8.self)))
  }

  func scheduleLeaveRetry(_ place: QueueEntry, _ why: StatusError) {
    // Retry after a transient error. After any other error, the key remains until its lease expires.
    guard why.code == .unavailable || why == .tooManyRequests || why == .noSpace, why != .stopped else {
      return logger.warning("failed to delete a lock or election key", metadata: ["why": "\(why)"])
    }
    if retries.isEmpty { retryDue_ns = monotonicNanoseconds() + RecipeThread.retry_ns }
    retries.append(place)
  }

  func retryLeaves() {
    // A rejection wakes the thread, so a retry at every wakeup would never pause.
    guard !retries.isEmpty, monotonicNanoseconds() >= retryDue_ns else { return }
    // Limit the batch, so that other calls are not delayed.
    let places = retries.prefix(1_000)
    retries.removeFirst(places.count)
    retryDue_ns = retries.isEmpty ? .max : monotonicNanoseconds() + RecipeThread.retry_ns
    for place in places { leave(place) }
  }
}
