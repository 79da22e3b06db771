// The open streams of a native-protocol connection. Only the reactor's thread accesses them.
import NeedletailTransport

/// Attached to the connection's record by its first stream or credential.
final class NativeStreams {
  final class Entry {
    @exclusivity(unchecked) var state: StreamState
    /// The client has sent its last frame.
    var hasClientEnded = false
    /// The client's first frame was also its last. That does not end the stream; a Cancel frame does.
    var isOneFrame = false
    /// The stream ended with an error. Further frames are discarded, so that they open no new stream.
    var hasFailed = false

    init(_ state: StreamState) { self.state = state }

    var rpc: RPC { state.rpc }
  }

  var entries: [UInt32: Entry] = [:]
  /// The auth token of the latest Credential frame.
  var token: [UInt8] = []

  /// The connection's streams, if it has any.
  @inline(__always)
  static func of(_ connection: ConnectionPointer) -> NativeStreams? {
    guard case .native(let kept?) = connection.pointee.payload else { return nil }
    return Unmanaged<NativeStreams>.fromOpaque(kept).takeUnretainedValue()
  }

  static func made(for connection: ConnectionPointer) -> NativeStreams {
    if let found = of(connection) { return found }
    let made = NativeStreams()
    connection.pointee.keep(.native(Unmanaged.passRetained(made).toOpaque()))
    return made
  }

  /// Runs `body` with the token that a waiting call arrived with. Nil means the latest token.
  @inline(__always)
  static func using<Failure>(_ token: [UInt8]?, on connection: ConnectionPointer, _ body: () throws(Failure) -> Void)
    throws(Failure)
  {
    let streams = token == nil ? nil : of(connection)
    let latest = streams?.token
    if let token { streams?.token = token }
    defer { if let latest { streams?.token = latest } }
    try body()
  }

  /// Detaches the streams from the connection and returns them.
  static func removed(from connection: ConnectionPointer) -> NativeStreams? {
    guard case .native(let kept?) = connection.pointee.payload else { return nil }
    connection.pointee.keep(.native(nil))
    return Unmanaged<NativeStreams>.fromOpaque(kept).takeRetainedValue()
  }
}
