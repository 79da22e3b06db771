// Reads a whole file. The size is limited, because a history is held in memory while it is checked.
import NeedletailSystem

package enum HistoryFile {
  package static let bytesMax = 256 << 20

  package static func read(_ path: String) throws(HistoryError) -> [UInt8] {
    do { return try File<SystemError>(path).readAll(mebibytes: bytesMax >> 20) } catch {
      throw HistoryError(error.reason)
    }
  }
}
