// A v2 API event, as stored in the history and sent to watchers.
//
//   offset  size
//   0       1     flags: 1 = refresh (not sent to watchers); 2 = a directory was deleted with its contents; 4 = expiry
//   1       4     length of the path
//   5       n     path
//   5 + n   rest  the event's JSON
import NeedletailBackend

package struct V2Event: Equatable, Sendable {
  /// The number of events retained for watches that start in the past.
  package static let kept: UInt64 = 1_000
  private static let headSize = 5

  package let index: UInt64
  package let path: V2Path
  package var isRefresh = false
  package var isRemovedDirectory = false
  package var isExpiry = false
  package let text: [UInt8]

  init(_ index: UInt64, _ path: V2Path, _ text: [UInt8]) {
    self.index = index
    self.path = path
    self.text = text
  }

  init(_ index: UInt64, row: UnsafeRawBufferPointer) throws(MVCCError) {
    guard row.count >= V2Event.headSize else { throw .corrupt("malformed v2 event \(index)") }
    let length = Int(UInt32(littleEndian: row.loadUnaligned(fromByteOffset: 1, as: UInt32.self)))
    guard length <= row.count - V2Event.headSize else { throw .corrupt("malformed v2 event \(index)") }
    self.index = index
    path = V2Path(stored: row[V2Event.headSize..<(V2Event.headSize + length)])
    text = Array(row[(V2Event.headSize + length)...])
    isRefresh = row[0] & 1 != 0
    isRemovedDirectory = row[0] & 2 != 0
    isExpiry = row[0] & 4 != 0
  }

  var row: [UInt8] {
    var bytes: [UInt8] = [(isRefresh ? 1 : 0) | (isRemovedDirectory ? 2 : 0) | (isExpiry ? 4 : 0)]
    withUnsafeBytes(of: UInt32(path.bytes.count).littleEndian) { bytes += $0 }
    return bytes + path.bytes + text
  }

  /// Whether a watcher of `watched` receives this event.
  package func concerns(_ watched: V2Path, isRecursive: Bool) -> Bool {
    if isRefresh { return false }
    if path == watched { return true }
    if isRemovedDirectory, watched.isBelow(path) { return true }
    return isRecursive && path.isBelow(watched) && !path.isHidden(below: watched)
  }
}
