// Opens streams on an available server, and reopens them when their connection is lost.

import Glibc
import NeedletailMessages

extension Dispatcher {
  package func open(_ call: StreamCall) {
    call.waitingSince = .now
    waitingStreams.append(call)
  }

  /// Sends a message on a stream. Returns false if the stream is not open: `opened` supplies the messages when it
  /// opens.
  @discardableResult
  package func send(_ body: [UInt8], on call: StreamCall) -> Bool {
    guard let place = call.place, let connection = slots[place.slot].connection else { return false }
    body.withUnsafeBytes { connection.send($0, on: place.stream, call.method) }
    call.frameEnd = connection.submittedBytes
    return true
  }

  /// Closes a stream. None of its callbacks runs afterwards.
  package func close(_ call: StreamCall) {
    call.isClosed = true
    waitingStreams.removeAll { $0 === call }
    guard let place = call.place, let connection = slots[place.slot].connection else { return }
    // Frames that still arrive for the stream are discarded.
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

  /// Handles a response on a stream. Returns false if it belongs to no open stream.
  func handleStreamResponse(_ response: ResponseFrame, _ at: Int, _ now: Instant) -> Bool {
    guard let call = slots[at].streams[response.stream] else { return false }
    let error = limits.error(in: response)
    if error == nil, !response.isEndOfStream {
      call.consecutiveFailures = 0
      call.hasRenewedLogin = false
      call.received(response.body)
      return true
    }
    slots[at].streams[response.stream] = nil
    call.place = nil
    if let error {
      // The server discards further messages on the stream until the client ends it.
      slots[at].connection?.endStream(response.stream, call.method)
      if error.requiresLogin, !call.hasRenewedLogin, renewsLogin(at, call.frameEnd, now) {
        call.hasRenewedLogin = true
        reopenStream(call, now)
      } else if call.endpoint == nil, skipsLearner(error, at) {
        end(call, .disconnected(error.message), now)
      } else {
        end(call, .server(error), now)
      }
    } else {
      call.isComplete = true
      if response.body.count > 0 { call.received(response.body) }
      end(call, .disconnected("\(slots[at].endpoint) ended the stream"), now)
    }
    return true
  }

  /// Reopens a stream after a new login, because the server rejected its token. Returns false if the client has no
  /// password to log in with.
  package func renewLogin(of call: StreamCall) -> Bool {
    // The stream is already being reopened, or is closed.
    guard let place = call.place else { return !call.isClosed }
    let now = Instant.now
    guard renewsLogin(place.slot, call.frameEnd, now) else { return false }
    slots[place.slot].connection?.endStream(place.stream, call.method)
    slots[place.slot].streams[place.stream] = nil
    reopenStream(call, now)
    return true
  }

  func usesGRPC(_ call: StreamCall) -> Bool {
    call.place.flatMap { slots[$0.slot].connection }?.isTranslated ?? false
  }

  /// Ends a stream on its current connection, as if that connection were lost.
  func move(_ call: StreamCall, because why: String, _ now: Instant) {
    guard let place = call.place else { return }
    slots[place.slot].connection?.endStream(place.stream, call.method)
    slots[place.slot].streams[place.stream] = nil
    call.place = nil
    end(call, .disconnected(why), now)
  }

  private func reopenStream(_ call: StreamCall, _ now: Instant) {
    call.place = nil
    call.waitingSince = now
    call.notBefore = now
    waitingStreams.append(call)
  }

  /// Ends the waiting streams whose endpoint rejected the login.
  func failWaitingStreams(_ error: ClientError, _ now: Instant, where isRejected: (Int?) -> Bool) {
    let calls = waitingStreams.filter { isRejected($0.endpoint) }
    waitingStreams.removeAll { isRejected($0.endpoint) }
    for call in calls { end(call, error, now) }
  }

  /// Ends the streams of a slot whose connection was lost.
  func endLostStreams(_ at: Int, _ error: ClientError, _ now: Instant) {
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
    call.consecutiveFailures += 1
    call.waitingSince = now
    call.notBefore = call.consecutiveFailures == 1 ? now : now + pause(call.consecutiveFailures - 1)
    waitingStreams.append(call)
  }
}
