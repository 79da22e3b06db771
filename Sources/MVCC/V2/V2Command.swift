// A v2 API write as stored in the Raft log, in its own protobuf message. It carries the proposer's time, which is the
// only time used when it is applied.
import NeedletailSystem
import NeedletailMessages

package struct V2Command: Equatable, Sendable {
  package enum Action: UInt64, Sendable {
    case set = 1
    case create = 2
    /// Creates a node named after the next index.
    case createInOrder = 3
    case update = 4
    case compareAndSwap = 5
    case delete = 6
    case compareAndDelete = 7
    /// Deletes the nodes that have expired by the command's time.
    case sync = 8
  }

  package var action: Action
  package var path: V2Path
  package var value: [UInt8] = []
  package var isDirectory = false
  package var isRecursive = false
  /// Empty: not compared.
  package var prevValue: [UInt8] = []
  /// 0: not compared.
  package var prevIndex: UInt64 = 0
  /// When the key expires; nil = never.
  package var expiration_ns: Int64?
  /// Updates only the TTL.
  package var isRefresh = false
  package var now_ns: Int64

  package init(_ action: Action, _ path: V2Path = .root, now_ns: Int64) {
    self.action = action
    self.path = path
    self.now_ns = now_ns
  }

  package var needsSpace: Bool {
    switch action {
    case .set, .create, .createInOrder, .update, .compareAndSwap: true
    case .delete, .compareAndDelete, .sync: false
    }
  }
}

extension V2Command: ProtoEncodable {
  package init(parsing body: UnsafeRawBufferPointer) throws(MVCCError) {
    self.init(.sync, now_ns: 0)
    do throws(ProtoError) { try read(body) } catch { throw .corrupt("malformed v2 command") }
  }

  private mutating func read(_ body: UnsafeRawBufferPointer) throws(ProtoError) {
    var reader = ProtoReader(body)
    while let tag = try reader.nextTag() {
      switch tag.field {
      case 1:
        guard let known = Action(rawValue: try reader.uint64(tag)) else { throw .mismatchedWireType(field: 1) }
        action = known
      case 2: path = V2Path(cleaning: Array(try reader.bytes(tag)))
      case 3: value = Array(try reader.bytes(tag))
      case 4: isDirectory = try reader.bool(tag)
      case 5: isRecursive = try reader.bool(tag)
      case 6: prevValue = Array(try reader.bytes(tag))
      case 7: prevIndex = try reader.uint64(tag)
      case 8: expiration_ns = try reader.int64(tag)
      case 9: isRefresh = try reader.bool(tag)
      case 10: now_ns = try reader.int64(tag)
      default: try reader.skip(tag)
      }
    }
  }

  package var encodedSize: Int {
    ProtoWriter.size(field: action.rawValue) + ProtoWriter.size(bytes: path.bytes.count)
      + ProtoWriter.size(bytes: value.count) + ProtoWriter.size(field: isDirectory)
      + ProtoWriter.size(field: isRecursive) + ProtoWriter.size(bytes: prevValue.count)
      + ProtoWriter.size(field: prevIndex) + ProtoWriter.size(field: expiration_ns ?? 0)
      + ProtoWriter.size(field: isRefresh) + ProtoWriter.size(field: now_ns)
  }

  package func encode(to writer: inout ProtoWriter) {
    writer.field(1, action.rawValue)
    writer.field(2, path.bytes)
    writer.field(3, value)
    writer.field(4, isDirectory)
    writer.field(5, isRecursive)
    writer.field(6, prevValue)
    writer.field(7, prevIndex)
    writer.field(8, expiration_ns ?? 0)
    writer.field(9, isRefresh)
    writer.field(10, now_ns)
  }
}
