// The open calls of one gRPC connection, by their slots.
import NeedletailTransport

final class GRPCCalls {
  private struct Call {
    /// 0 if the slot is free.
    var stream: UInt32 = 0
    /// The response message as received so far. It is kept until the slot is reused.
    var message = OutBuffer()
  }

  @exclusivity(unchecked) private(set) var count = 0
  private let calls: UnsafeMutableBufferPointer<Call>
  /// Maps a stream to its slot. The index is half the stream ID, modulo a power of two of at least twice the depth.
  private let slots: UnsafeMutableBufferPointer<Int32>

  init(depth: Int) {
    calls = .allocate(capacity: depth)
    calls.initialize(repeating: Call())
    slots = .allocate(capacity: 2 << (Int.bitWidth - depth.leadingZeroBitCount))
    slots.initialize(repeating: 0)
  }

  deinit {
    for slot in calls.indices { calls[slot].message.free() }
    calls.deallocate()
    slots.deallocate()
  }

  @inline(__always) func open(_ stream: UInt32, slot: Int) {
    calls[slot].stream = stream
    calls[slot].message.removeAll()
    slots[Int(stream >> 1) & (slots.count - 1)] = Int32(slot)
    count += 1
  }

  @inline(__always) func close(_ slot: Int) {
    calls[slot].stream = 0
    count -= 1
  }

  /// Nil for a stream that has ended.
  @inline(__always) func slot(of stream: UInt32) -> Int? {
    let slot = Int(slots[Int(stream >> 1) & (slots.count - 1)])
    // If a request stalls long enough, a later stream overwrites its entry in `slots`.
    return stream == 0 ? nil : calls[slot].stream == stream ? slot : calls.firstIndex { $0.stream == stream }
  }

  @inline(__always) func message(of slot: Int) -> UnsafeRawBufferPointer { calls[slot].message.bytes }

  func append(_ bytes: UnsafeRawBufferPointer, to slot: Int) { calls[slot].message.append(bytes) }

  func replaceMessage(of slot: Int, with text: String) {
    calls[slot].message.removeAll()
    calls[slot].message.append(text)
  }
}
