// Large values that are part of a connection's output but are not copied into it: the kernel copies them straight from
// the database's mapping. The send happens before the batch unpins its snapshot, and never blocks. Bytes that the
// socket does not accept are copied then, so a client that stops reading cannot hold a pin.
import CNeedletail
import Glibc

/// A trivial handle, one per reactor. Only one connection may use it at a time, from `refer` until
/// `ConnectionTable.sendIfLarge`.
package struct OutputReferences {
  /// The smallest value to send by reference. A smaller value is copied and sent with the batch's other responses,
  /// which saves a system call.
  package static var bytesMin: Int { ConnectionTable.earlyBytes }
  /// The most references in one send. `sendmsg` takes 1,024 pieces, and each reference needs two: the output before it,
  /// and the value.
  private static var countMax: Int { 511 }

  private struct State {
    var count = 0
    /// The end of the output at the last reference.
    var offset = 0
  }

  private let state = UnsafeMutablePointer<State>.allocate(capacity: 1)
  /// Pieces of the output have only a length until they are sent, because the output moves when it grows.
  private let pieces = UnsafeMutablePointer<iovec>.allocate(capacity: 2 * countMax + 1)

  package init() { state.initialize(to: State()) }

  package func free() {
    state.deallocate()
    pieces.deallocate()
  }

  package var isEmpty: Bool { state.pointee.count == 0 }

  /// Whether `refer` may be called `count` more times.
  package func admit(_ count: Int, on connection: ConnectionPointer) -> Bool {
    state.pointee.count + count <= Self.countMax && connection.pointee.secure == nil && connection.pointee.maySendEarly
  }

  /// Adds `bytes` to the connection's output by reference. The output must not be truncated below its current length
  /// afterwards.
  package func refer(to bytes: UnsafeRawBufferPointer, on connection: ConnectionPointer) {
    precondition(state.pointee.count < Self.countMax && isEmpty == (connection.pointee.references == nil))
    let (at, end) = (2 * state.pointee.count, connection.pointee.output.count)
    pieces[at] = iovec(iov_base: nil, iov_len: end - state.pointee.offset)
    pieces[at + 1] = iovec(iov_base: UnsafeMutableRawPointer(mutating: bytes.baseAddress), iov_len: bytes.count)
    state.pointee = State(count: state.pointee.count + 1, offset: end)
    connection.pointee.references = self
    connection.pointee.referencedBytes += bytes.count
  }

  /// The output and the references in order; empty if the output's allocation failed. Valid until the next `refer`.
  func take(_ output: OutBuffer) -> UnsafeMutableBufferPointer<iovec> {
    defer { state.pointee = State() }
    guard var start = output.start else { return UnsafeMutableBufferPointer(start: pieces, count: 0) }
    precondition(output.count >= state.pointee.offset, "the output was truncated below a reference")
    let last = 2 * state.pointee.count
    pieces[last] = iovec(iov_base: nil, iov_len: output.count - state.pointee.offset)
    for i in stride(from: 0, through: last, by: 2) {
      pieces[i].iov_base = start
      start += pieces[i].iov_len
    }
    return UnsafeMutableBufferPointer(start: pieces, count: last + 1)
  }
}
