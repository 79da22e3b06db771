// Raft's log output. The module performs no I/O: lines go to an optional listener.

package enum LogLevel: Int, Comparable, Sendable {
  case debug, info, warning, error

  package static func < (one: LogLevel, other: LogLevel) -> Bool { one.rawValue < other.rawValue }
}

/// Called synchronously with complete lines.
package typealias LogListener = (LogLevel, String) -> Void

/// As in etcd, member IDs are logged in hexadecimal.
func hex(_ id: NodeID) -> String { String(id, radix: 16) }
