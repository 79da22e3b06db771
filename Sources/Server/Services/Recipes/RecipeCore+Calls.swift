// The steps of a call until it has entered its queue: its proposals and their results.
import NeedletailMember
import NeedletailMessages

extension RecipeCore {
  func begin(_ call: RecipeCall) {
    if call.reply.isPatient {
      let name = CallID(call.reply)
      // A conforming client never has two calls on one stream.
      guard patient[name.connection]?[name.stream] == nil else {
        return fail(call, StatusError(.invalidArgument, "needletail: the stream already has a call in flight"))
      }
      patient[name.connection, default: [:]][name.stream] = call
    }
    switch call.request {
    case .lock, .campaign, .proclaim:
      if call.lease == 0 { propose(.grantLease(ttl: Self.leaseTTL), for: call, .granting) } else { enter(call) }
    case .resign(let leader): propose(.transaction(QueueEntry(leader, by: call.caller).resigning), for: call, .writing)
    case .unlock(let key): propose(.delete(key: key), for: call, .writing)
    }
  }

  private func enter(_ call: RecipeCall) {
    switch call.request {
    case .proclaim(let leader, let value):
      let update = QueueEntry(leader, by: call.caller).showing(value, lease: call.lease)
      propose(.transaction(update), for: call, .writing)
    case .lock(let name, _), .campaign(let name, _, _):
      let place = QueueEntry(name: name, lease: call.lease, by: call.caller)
      call.place = place
      keys[place.key, default: SharedKey()].callCount += 1
      propose(.transaction(place.entering(call.value, lease: call.lease)), for: call, .entering)
    case .unlock, .resign: break
    }
  }

  func propose(_ write: RecipeWrite, for call: RecipeCall, _ step: RecipeCall.Step) {
    call.step = step
    if let rejection = propose(write, call.number, by: call.caller) { rejected(call, rejection) }
  }

  /// Nil if the proposal was queued.
  func propose(_ write: RecipeWrite, _ number: UInt32, by caller: Caller?) -> StatusError? {
    do throws(StatusError) {
      try withView { (view) throws(StatusError) in
        try host.propose(write, view, reply: Self.address(number), by: caller)
      }
      return nil
    } catch {
      return error
    }
  }

  // MARK: Results of proposals

  func responded(_ number: UInt32, _ status: UInt32, _ body: [UInt8]) {
    let error =
      status == 0 ? nil : StatusError(StatusCode(rawValue: status) ?? .unknown, String(decoding: body, as: UTF8.self))
    if let write = cleanups.removeValue(forKey: number) { return cleanedUp(write, unless: error) }
    guard let call = calls[number] else { return }
    if let error { return rejected(call, error) }
    do {
      try body.withUnsafeBytes { body in
        switch call.step {
        case .granting: granted(call, try LeaseResponse(body))
        case .entering: entered(call, try TxnResponse(body))
        case .showing, .claiming: rewritten(call, try TxnResponse(body))
        case .writing: try written(call, body)
        case .waiting, .confirming: break
        }
      }
    } catch {
      fail(call, StatusError(.internal, "needletail: malformed response: \(error)"))
    }
  }

  private func rejected(_ call: RecipeCall, _ error: StatusError) {
    if call.step == .claiming, error.isTransient, !call.isAbandoned { postponeWin(call) } else { fail(call, error) }
  }

  private func granted(_ call: RecipeCall, _ response: LeaseResponse) {
    call.lease = response.id
    guard call.isAbandoned else { return enter(call) }
    forget(call)
    // No client will learn the lease's ID. If the revocation fails, the lease expires.
    _ = propose(.revokeLease(response.id), 0, by: call.caller)
  }

  private func entered(_ call: RecipeCall, _ response: TxnResponse) {
    guard var place = call.place else { return }
    let adopted = response.replacedPair
    guard response.succeeded || adopted != nil else {
      return fail(call, StatusError(.internal, "needletail: the lock or election key was neither found nor created"))
    }
    place.revision = adopted?.createRevision ?? response.header.revision
    (call.place, call.entered) = (place, response.header)
    keys[place.key]?.wrote(.init(place: place, modRevision: response.header.revision), replacing: adopted)
    // An abandoned call must not change the value of a key that existed before it. A later call may be using the key.
    guard !call.isAbandoned else { return forget(call) }
    if call.isCampaign, let adopted, adopted.value != call.value {
      let update = place.showing(call.value, lease: call.lease, returnsPrevious: true)
      return propose(.transaction(update), for: call, .showing)
    }
    linkIntoQueue(call, place)
    advance(call)
  }

  private func rewritten(_ call: RecipeCall, _ response: TxnResponse) {
    guard let place = call.place, let replaced = response.replacedPair else { return lose(call) }
    keys[place.key]?.wrote(.init(place: place, modRevision: response.header.revision), replacing: replaced)
    advance(call, after: call.step == .claiming ? .claim : nil)
  }

  private func written(_ call: RecipeCall, _ body: UnsafeRawBufferPointer) throws(ProtoError) {
    switch call.request {
    case .unlock: finish(call, HeaderResponse(try DeleteRangeResponse(body).header))
    case .proclaim:
      let response = try TxnResponse(body)
      if response.succeeded { finish(call, HeaderResponse(response.header)) } else { fail(call, .notLeader) }
    case .resign, .lock, .campaign: finish(call, HeaderResponse(try TxnResponse(body).header))
    }
  }
}

extension TxnResponse {
  /// The key-value pair that the transaction's put has replaced.
  fileprivate var replacedPair: KeyValue? { if case .put(let put)? = responses.first { put.prevKV } else { nil } }
}
