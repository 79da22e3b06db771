// Servers that answer the client library with anything: whoever uses it lives on. One thread plays both sides.
import Glibc
@testable import NeedletailMessages
@testable import NeedletailTransport

@testable import NeedletailClient

func fuzzClient(_ bytes: UnsafeRawBufferPointer) {
  var input = Input(bytes)
  guard let server = OddServer.shared else { fatalError("no socket to listen on") }
  let dispatcher = Dispatcher([server.endpoint])
  let user = ClientUser(dispatcher)
  user.begin()
  var turns = 0
  while !input.isEmpty, turns < 100 {
    turns += 1
    dispatcher.step(until: .now)
    if input.byte() & 15 == 0 { user.goOn(&input) }
    server.turn(&input)
  }
  dispatcher.step(until: .now)
  _ = user.leases.turn()
  dispatcher.shutDown(.closed)
  server.hangUp()
}

/// Somebody who uses every part of the library that reads answers.
final class ClientUser {
  let dispatcher: Dispatcher
  let watches: WatchSession
  let leases: LeaseKeeper
  private var watching: [WatchSession.Watch] = []

  init(_ dispatcher: Dispatcher) {
    self.dispatcher = dispatcher
    watches = WatchSession(dispatcher)
    leases = LeaseKeeper(dispatcher)
  }

  func begin() {
    for revision in [Int64(0), .max] {
      var request = WatchRequest(.prefix([1]))
      request.startRevision = revision
      watching.append(watches.watch(request, received: { _ in }, ended: { _ in }))
    }
    _ = leases.keep(7, ttl: 1, onResponse: { _ in }, ended: { _ in })
    ask(.range) { bytes throws(ProtoError) in try RangeResponse(bytes) }
    ask(.put) { bytes throws(ProtoError) in try PutResponse(bytes) }
    ask(.deleteRange) { bytes throws(ProtoError) in try DeleteRangeResponse(bytes) }
    ask(.txn) { bytes throws(ProtoError) in try TxnResponse(bytes) }
    ask(.status) { bytes throws(ProtoError) in try StatusResponse(bytes) }
    ask(.memberAdd) { bytes throws(ProtoError) in try MemberResponse(bytes, isAdd: true) }
    ask(.alarm) { bytes throws(ProtoError) in try AlarmResponse(bytes) }
    ask(.leaseLeases) { bytes throws(ProtoError) in try LeaseListResponse(bytes) }
    ask(.snapshot) { bytes throws(ProtoError) in
      let view = try SnapshotResponseView(bytes)
      view.forEachPart { _ in }
      _ = (try SnapshotPiece(bytes).isLast, view.following)
    }
  }

  private func ask<Message>(
    _ method: Method, _ read: @escaping (UnsafeRawBufferPointer) throws(ProtoError) -> Message
  ) {
    // @testable does not expose package operators, such as Instant's +.
    let deadline = Instant(nanoseconds: Instant.now.nanoseconds + 5_000_000_000)
    dispatcher.submit(
      Operation(method, body: [1], kind: method == .put ? .write : .read, deadline: deadline) { result in
        if case .success(let body) = result { _ = try? decode(body, read) }
      })
  }

  func goOn(_ input: inout Input) {
    let watch = watching[Int(input.byte() & 1)]
    switch input.byte() & 3 {
    case 0: watches.pause(watch)
    case 1: watches.resume(watch)
    case 2: watches.requestProgress()
    default: _ = leases.turn()
    }
  }
}
