// Where a call stands in its queue, and how it ends.
import NeedletailBackend
import NeedletailMVCC
import NeedletailMember
import NeedletailMessages

extension RecipeThread {
  // MARK: Waiting

  enum Standing {
    /// The place is gone.
    case lost
    case first(ResponseHeader)
    case behind([UInt8], at: UInt64)
  }

  /// Looks where the call stands: it is answered, or waits for the one before it.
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

  /// `neighbour`: a place before it that was there a moment ago.
  func standing(_ place: QueuePlace, behind neighbour: QueuePlace?) throws(StatusError) -> Standing {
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
      // No revision lies before the first that a key can have.
      guard place.revision > 1, let last = before.first else { return .first(header(view)) }
      return .behind(last.key, at: view.word(StoreWord.revision))
    }
  }

  private func isThere(_ place: QueuePlace, _ view: SnapshotView) throws(StatusError) -> Bool {
    try pairs(view, place.key, []) { $0.keysOnly = true }.first?.createRevision == place.revision
  }

  /// Puts a call behind those of its queue that are here already.
  func lineUp(_ call: RecipeCall, _ place: QueuePlace) {
    if let last = queueEnds[place.prefix] {
      // A place that its lease had before may lie anywhere: then the queue is read.
      guard let there = last.place, there.revision < place.revision else { return }
      last.after = call
      call.before = last
    }
    queueEnds[place.prefix] = call
  }

  private func leaveLine(_ call: RecipeCall) {
    call.after?.before = call.before
    call.before?.after = call.after
    if let prefix = call.place?.prefix, queueEnds[prefix] === call { queueEnds[prefix] = call.before }
    call.before = nil
    call.after = nil
  }

  /// All queues and elections wait for this thread: one with more candidates than can be looked through in some
  /// milliseconds is refused. `goesOn`: of a thread that may take its time.
  func pairs(
    _ view: SnapshotView, _ key: [UInt8], _ end: [UInt8], _ goesOn: GoesOn? = nil,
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
        } catch .tooMuchToRead {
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

  func wait(_ call: RecipeCall, _ place: QueuePlace, for key: [UInt8], after revision: UInt64) {
    call.step = .waiting
    call.hasWaited = true
    if call.ownWatch == nil { call.ownWatch = watch(place.key, after: revision, skipsPuts: true, for: .own(call)) }
    unwatch(&call.predecessorWatch)
    call.predecessorWatch = watch(key, after: revision, skipsPuts: true, for: .predecessor(call))
  }

  func won(_ call: RecipeCall, _ place: QueuePlace, _ now: ResponseHeader) {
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

  // MARK: Ends

  func finish(_ call: RecipeCall, _ message: some ProtoEncodable) {
    if !call.isAbandoned { sink.answer(call.reply, message) }
    forget(call)
  }

  func fail(_ call: RecipeCall, _ error: StatusError) {
    if !call.isAbandoned { sink.refuse(call.reply, error.asRecipe) }
    forget(call)
  }

  /// The call cannot go on; its place shall not stay in others' way.
  func giveUp(_ call: RecipeCall, _ error: StatusError) {
    fail(call, error)
    if let place = call.place { leave(place) }
  }

  /// Nobody waits for the call any more: it is answered all the same, each address once.
  func abandon(_ call: RecipeCall, _ why: StatusError) {
    sink.refuse(call.reply, why)
    release(call)
    call.isAbandoned = true
    guard call.step == .waiting else { return }
    forget(call)
    if let place = call.place { leave(place) }
  }

  /// Takes back what a call that may be given up stands in.
  func release(_ call: RecipeCall) {
    guard !call.isAbandoned else { return }
    if call.reply.isPatient {
      let name = CallName(call.reply)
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
    leaveLine(call)
    release(call)
    unwatch(&call.ownWatch)
    unwatch(&call.predecessorWatch)
    callCount.wrappingSubtract(1, ordering: .relaxed)
    byteCount.wrappingSubtract(call.request.byteCount, ordering: .relaxed)
  }

  /// Gives a place up that no other call stands in.
  func leave(_ place: QueuePlace) {
    guard users[place.key] == nil else { return }
    let number = nextNumber()
    leaving[number] = place
    guard let refusal = propose(place.leaving, number, by: place.caller, RecipeThread.transact) else { return }
    leaving[number] = nil
    leaveLater(place, refusal)
  }

  func left(_ place: QueuePlace, _ status: UInt32, _ body: [UInt8]) {
    guard status != 0 else { return }
    leaveLater(place, StatusError(StatusCode(rawValue: status) ?? .unknown, String(decoding: body, as: UTF8.self)))
  }

  func leaveLater(_ place: QueuePlace, _ why: StatusError) {
    // What passes is waited for; what stays is for the lease to end.
    guard why.code == .unavailable || why == .tooManyRequests || why == .noSpace, why != .stopped else {
      return logger.warning("failed to delete a lock or election key", metadata: ["why": "\(why)"])
    }
    retries.append(place)
  }

  func leaveAgain() {
    guard !retries.isEmpty else { return }
    // Some at a time: others have calls, too.
    let places = retries.prefix(1_000)
    retries.removeFirst(places.count)
    for place in places { leave(place) }
  }
}
