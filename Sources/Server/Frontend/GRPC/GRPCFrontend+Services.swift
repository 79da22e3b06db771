// The standard gRPC health and reflection services, which the reactor serves itself.
import NeedletailTransport

/// The values of gRPC's HealthCheckResponse.ServingStatus.
enum ServingStatus: UInt8 {
  case serving = 1
  case notServing = 2
  case serviceUnknown = 3
}

extension GRPCFrontend {
  // MARK: - Health

  /// As for /health, an active alarm makes the member unhealthy.
  func servingStatus(_ calls: inout Calls) -> ServingStatus {
    calls.healthProblem() == nil && calls.server.status.alarms.kinds.isEmpty ? .serving : .notServing
  }

  /// Whether the service name is empty, which means the whole server. Individual services have no status.
  private func isWhole(_ calls: inout Calls, _ request: UnsafeRawBufferPointer) throws(StatusError) -> Bool {
    var isWhole = true
    do throws(ProtoError) {
      var reader = ProtoReader(request)
      while let tag = try reader.nextTag() {
        if tag.field == 1 { isWhole = try reader.bytes(tag).isEmpty } else { try reader.skip(tag) }
      }
    } catch {
      throw calls.server.malformed("HealthCheckRequest", error)
    }
    return isWhole
  }

  private static func append(_ status: ServingStatus, to out: inout OutBuffer) {
    out.append(byte: 1 << 3)
    out.append(byte: status.rawValue)
  }

  /// Health.Check. An unhealthy member responds with NOT_SERVING, not with an error.
  @inline(never)
  func checkHealth(_ calls: inout Calls, _ body: UnsafeRawBufferPointer, into out: inout OutBuffer) throws(StatusError)
  {
    guard try isWhole(&calls, body) else { throw StatusError(.notFound, "unknown service") }
    GRPCFrontend.append(servingStatus(&calls), to: &out)
  }

  /// Health.Watch: sends the current status. A watch of a named service gets SERVICE_UNKNOWN and no updates.
  mutating func watchHealth(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ entry: GRPCStream,
    _ body: UnsafeRawBufferPointer
  ) throws(StatusError) {
    guard !entry.state.hasRequest else { return }
    let isWhole = try isWhole(&calls, body)
    entry.state.markRequested()
    show(&calls, isWhole ? servingStatus(&calls) : .serviceUnknown, session, stream, entry)
  }

  /// Sends the status on a health watch if it differs from the last one sent.
  mutating func show(
    _ calls: inout Calls, _ status: ServingStatus, _ session: HTTP2Session, _ stream: HTTP2StreamPointer,
    _ entry: GRPCStream
  ) {
    guard entry.lastSentStatus != status, entry.lastSentStatus != .serviceUnknown, entry.rpc == .healthWatch,
      entry.state.hasRequest,
      !entry.isFinished
    else { return }
    entry.lastSentStatus = status
    if !session.send(stream, isLast: false, { GRPCFrontend.append(status, to: &$0) }) {
      endStream(&calls, session, stream, entry, .outOfMemory)
    }
  }

  // MARK: - Reflection

  func reflect(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ body: UnsafeRawBufferPointer
  ) throws(StatusError) {
    let response: ReflectionResponse?
    do { response = try ServiceReflection.own.respond(body) } catch {
      throw calls.server.malformed("ServerReflectionRequest", error)
    }
    guard let response else { throw StatusError(.invalidArgument, "needletail: empty reflection request") }
    guard session.send(stream, isLast: false, { response.encode(to: &$0) }) else { throw StatusError.outOfMemory }
  }
}
