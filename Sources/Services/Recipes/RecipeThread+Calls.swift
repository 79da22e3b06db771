// The steps of a call until it has entered its queue: its proposals and their results.
import NeedletailMember
import NeedletailMessages

extension RecipeThread {
  func begin(_ call: RecipeCall) {
    calls[call.number] = call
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
      if call.lease == 0 { grant(call) } else { enter(call) }
    case .resign(let leader): write(call, QueueEntry(leader, by: call.caller).leaving)
    case .unlock(let key):
      call.step = .writing
      propose(call, RecipeRequest.deletion(of: key)) { (server, body, reply, caller) throws(StatusError) in
        try server.deleteRange(body, reply: reply, by: caller)
      }
    }
  }

  func grant(_ call: RecipeCall) {
    call.step = .granting
    let body = LeaseGrantRequest(ttl: RecipeThread.leaseTTL, id: 0).encoded()
    propose(call, body) { (server, body, reply, caller) throws(StatusError) in
      try server.grantLease(body, reply: reply, by: caller)
    }
  }

  func enter(_ call: RecipeCall) {
    let name: [UInt8]
    switch call.request {
    case .proclaim(let leader, let value):
      return write(call, QueueEntry(leader, by: call.caller).showing(value, lease: call.lease))
    case .lock(let given, _), .campaign(let given, _, _): name = given
    case .unlock, .resign: return
    }
    let place = QueueEntry(name: name, lease: call.lease, by: call.caller)
    call.place = place
    call.step = .entering
    users[place.key, default: 0] += 1
    propose(call, place.entering(call.value, lease: call.lease), RecipeThread.transact)
  }

  func write(_ call: RecipeCall, _ transaction: [UInt8]) {
    call.step = .writing
    propose(call, transaction, RecipeThread.transact)
  }

  typealias Proposing = (KVServer, UnsafeRawBufferPointer, ReplyAddress, Caller?) throws(StatusError) -> Void

  static func transact(
    _ server: KVServer, _ body: UnsafeRawBufferPointer, _ reply: ReplyAddress, _ caller: Caller?
  ) throws(StatusError) {
    try server.change(body, reply: reply, by: caller)
  }

  func propose(_ call: RecipeCall, _ body: [UInt8], _ way: Proposing) {
    if let rejection = propose(body, call.number, by: call.caller, way) { fail(call, rejection) }
  }

  /// Nil if the proposal was queued.
  func propose(_ body: [UInt8], _ number: UInt32, by caller: Caller?, _ way: Proposing) -> StatusError? {
    guard let server else { return .stopped }
    return body.withUnsafeBytes { bytes in
      do throws(StatusError) {
        try way(server, bytes, RecipeThread.address(number), caller)
        return nil
      } catch {
        return error
      }
    }
  }

  // MARK: Results of proposals

  func responded(_ number: UInt32, _ status: UInt32, _ body: [UInt8]) {
    if let place = leaving.removeValue(forKey: number) { return left(place, status, body) }
    guard let call = calls[number] else { return }
    guard status == 0 else {
      let code = StatusCode(rawValue: status) ?? .unknown
      return fail(call, StatusError(code, String(decoding: body, as: UTF8.self)))
    }
    do {
      try body.withUnsafeBytes { body in
        switch call.step {
        case .granting: granted(call, try LeaseResponse(body))
        case .entering: entered(call, try TxnResponse(body))
        case .showing:
          if try TxnResponse(body).succeeded { advance(call) } else { fail(call, .notLeader) }
        case .writing: try written(call, body)
        case .waiting: break
        }
      }
    } catch {
      fail(call, StatusError(.internal, "needletail: malformed response: \(error)"))
    }
  }

  func granted(_ call: RecipeCall, _ response: LeaseResponse) {
    call.lease = response.id
    guard call.isAbandoned else { return enter(call) }
    forget(call)
    // No client will learn the lease's ID. If the revocation fails, the lease expires.
    _ = propose(LeaseRequest(response.id).encoded(), 0, by: call.caller) {
      (server, body, reply, caller) throws(StatusError) in
      try server.revokeLease(body, reply: reply, by: caller)
    }
  }

  func entered(_ call: RecipeCall, _ response: TxnResponse) {
    guard var place = call.place else { return }
    call.entered = response.header
    if response.succeeded {
      place.revision = response.header.revision
    } else if case .range(let found)? = response.responses.first, let pair = found.kvs.first {
      place.revision = pair.createRevision
      call.place = place
      // An abandoned call must not change or delete a key that existed before it.
      if call.isAbandoned { return forget(call) }
      if call.isCampaign, pair.value != call.value {
        call.step = .showing
        return propose(call, place.showing(call.value, lease: call.lease), RecipeThread.transact)
      }
    } else {
      return fail(call, StatusError(.internal, "needletail: the lock or election key was neither found nor created"))
    }
    call.place = place
    guard !call.isAbandoned else {
      forget(call)
      return leave(place)
    }
    linkIntoQueue(call, place)
    advance(call)
  }

  func written(_ call: RecipeCall, _ body: UnsafeRawBufferPointer) throws(ProtoError) {
    switch call.request {
    case .unlock: finish(call, HeaderResponse(try DeleteRangeResponse(body).header))
    case .proclaim:
      let response = try TxnResponse(body)
      if response.succeeded { finish(call, HeaderResponse(response.header)) } else { fail(call, .notLeader) }
    case .resign, .lock, .campaign: finish(call, HeaderResponse(try TxnResponse(body).header))
    }
  }
}
