// gRPC's own services, health and reflection, which the reactor answers by itself.
import NeedletailTransport

/// gRPC's numbers.
enum ServingStatus: UInt8 {
  case serving = 1
  case notServing = 2
  case serviceUnknown = 3
}

extension GRPCFrontend {
  // MARK: - Health

  /// As /health has it: an alarm is an illness, too.
  func servingStatus(_ calls: inout Calls) -> ServingStatus {
    calls.illness() == nil && calls.server.status.alarms.kinds.isEmpty ? .serving : .notServing
  }

  /// Whether the request is about the whole server, which alone has a status.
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

  /// Check: illness is an answer.
  @inline(never)
  func checkHealth(_ calls: inout Calls, _ body: UnsafeRawBufferPointer, into out: inout OutBuffer) throws(StatusError)
  {
    guard try isWhole(&calls, body) else { throw StatusError(.notFound, "unknown service") }
    GRPCFrontend.append(servingStatus(&calls), to: &out)
  }

  /// Watch: the status now. Who watches a service that has none is told so, and hears no more.
  mutating func watchHealth(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ entry: GRPCStream,
    _ body: UnsafeRawBufferPointer
  ) throws(StatusError) {
    guard !entry.hasBegun else { return }
    let isWhole = try isWhole(&calls, body)
    entry.hasBegun = true
    show(&calls, isWhole ? servingStatus(&calls) : .serviceUnknown, session, stream, entry)
  }

  /// Tells the stream's client where the status is no longer what it was told.
  mutating func show(
    _ calls: inout Calls, _ status: ServingStatus, _ session: HTTP2Session, _ stream: HTTP2StreamPointer,
    _ entry: GRPCStream
  ) {
    guard entry.shownStatus != status, entry.shownStatus != .serviceUnknown, entry.rpc == .healthWatch, entry.hasBegun,
      !entry.isFinished
    else { return }
    entry.shownStatus = status
    if !session.send(stream, isLast: false, { GRPCFrontend.append(status, to: &$0) }) {
      endStream(&calls, session, stream, entry, .outOfMemory)
    }
  }

  // MARK: - Reflection

  func reflect(
    _ calls: inout Calls, _ session: HTTP2Session, _ stream: HTTP2StreamPointer, _ body: UnsafeRawBufferPointer
  ) throws(StatusError) {
    let answer: ReflectionAnswer?
    do { answer = try ServiceReflection.own.answer(body) } catch {
      throw calls.server.malformed("ServerReflectionRequest", error)
    }
    guard let answer else { throw StatusError(.invalidArgument, "needletail: empty reflection request") }
    guard session.send(stream, isLast: false, { answer.encode(to: &$0) }) else { throw StatusError.outOfMemory }
  }
}
