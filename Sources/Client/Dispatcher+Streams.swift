// Streams: opening them where a server answers, and again where the last one was lost.

import Glibc
import NeedletailMessages

extension Dispatcher {
  package func open(_ call: StreamCall) {
    call.waitingSince = .now
    waitingStreams.append(call)
  }

  /// Sends a message on a stream; false where it is not open now, and `opened` will be asked what to send.
  @discardableResult
  package func send(_ body: [UInt8], on call: StreamCall) -> Bool {
    guard let place = call.place, let connection = slots[place.slot].connection else { return false }
    body.withUnsafeBytes { connection.send($0, on: place.stream, call.method) }
    call.frameEnd = connection.submittedBytes
    return true
  }

  /// Ends a stream. None of its closures runs any more.
  package func close(_ call: StreamCall) {
    call.isClosed = true
    waitingStreams.removeAll { $0 === call }
    guard let place = call.place, let connection = slots[place.slot].connection else { return }
    // Its last frames are still to come, and go to nobody.
    connection.endStream(place.stream, call.method)
    slots[place.slot].streams[place.stream] = nil
    call.place = nil
  }

  func assignStreams(_ now: Instant) {
    guard !waitingStreams.isEmpty else { return }
    let candidates = waitingStreams
    waitingStreams = []
    for call in candidates where !call.isClosed {
      if call.notBefore > now {
        waitingStreams.append(call)
      } else if let at = openSlot(endpoint: call.endpoint, now) {
        start(call, at)
      } else if let why = unreachable(endpoint: call.endpoint, since: call.waitingSince, now) {
        end(call, why, now)
      } else {
        waitingStreams.append(call)
      }
    }
  }

  private func start(_ call: StreamCall, _ at: Int) {
    guard let connection = slots[at].connection else { return }
    let messages = call.opened()
    guard let first = messages.first else { return waitingStreams.append(call) }
    let stream = first.withUnsafeBytes { connection.openStream(call.method, $0) }
    call.place = (at, stream)
    call.frameEnd = connection.submittedBytes
    slots[at].streams[stream] = call
    for message in messages.dropFirst() { send(message, on: call) }
  }

  /// An answer for a stream; false where it is for none.
  func takeForStream(_ answer: Answer, _ at: Int, _ now: Instant) -> Bool {
    guard let call = slots[at].streams[answer.stream] else { return false }
    if answer.error == nil, !answer.isEndOfStream {
      call.failuresInRow = 0
      call.hasRenewedLogin = false
      call.received(answer.body)
      return true
    }
    slots[at].streams[answer.stream] = nil
    call.place = nil
    if let error = answer.error {
      // The server throws away what else was sent until it is told that this was all.
      slots[at].connection?.endStream(answer.stream, call.method)
      if error.wantsLogin, !call.hasRenewedLogin, renewsLogin(at, call.frameEnd, now) {
        call.hasRenewedLogin = true
        openAgain(call, now)
      } else if call.endpoint == nil, passesOverLearner(error, at) {
        end(call, .disconnected(error.message), now)
      } else {
        end(call, .server(error), now)
      }
    } else {
      call.isComplete = true
      if answer.body.count > 0 { call.received(answer.body) }
      end(call, .disconnected("\(slots[at].endpoint) ended the stream"), now)
    }
    return true
  }

  /// For a stream whose server has refused something on it for its token: opens it anew after a login. False where there is
  /// nothing to log in with.
  package func renewLogin(of call: StreamCall) -> Bool {
    // Others on it have seen to that.
    guard let place = call.place else { return !call.isClosed }
    let now = Instant.now
    guard renewsLogin(place.slot, call.frameEnd, now) else { return false }
    slots[place.slot].connection?.endStream(place.stream, call.method)
    slots[place.slot].streams[place.stream] = nil
    openAgain(call, now)
    return true
  }

  func usesGRPC(_ call: StreamCall) -> Bool {
    call.place.flatMap { slots[$0.slot].connection }?.isTranslated ?? false
  }

  /// Ends a stream where it is, as if its connection were lost.
  func move(_ call: StreamCall, because why: String, _ now: Instant) {
    guard let place = call.place else { return }
    slots[place.slot].connection?.endStream(place.stream, call.method)
    slots[place.slot].streams[place.stream] = nil
    call.place = nil
    end(call, .disconnected(why), now)
  }

  private func openAgain(_ call: StreamCall, _ now: Instant) {
    call.place = nil
    call.waitingSince = now
    call.notBefore = now
    waitingStreams.append(call)
  }

  /// Ends what waits for servers that refuse the login.
  func refuseStreams(_ error: ClientError, _ now: Instant, where isRefused: (Int?) -> Bool) {
    let calls = waitingStreams.filter { isRefused($0.endpoint) }
    waitingStreams.removeAll { isRefused($0.endpoint) }
    for call in calls { end(call, error, now) }
  }

  /// The connection of a slot is gone, and its streams with it.
  func loseStreams(_ at: Int, _ error: ClientError, _ now: Instant) {
    let lost = slots[at].streams.sorted { $0.key < $1.key }.map(\.value)
    slots[at].streams = [:]
    for call in lost {
      call.place = nil
      end(call, error, now)
    }
  }

  private func end(_ call: StreamCall, _ error: ClientError, _ now: Instant) {
    guard !call.isClosed else { return }
    hasNews = true
    guard call.ended(error), !call.isClosed else {
      call.isClosed = true
      return
    }
    call.failuresInRow += 1
    call.waitingSince = now
    call.notBefore = call.failuresInRow == 1 ? now : now + pause(call.failuresInRow - 1)
    waitingStreams.append(call)
  }
}
