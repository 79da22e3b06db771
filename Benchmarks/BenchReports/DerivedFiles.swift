// The files whose names are derived from a result file's. The user has not named them, so they may be the user's own.
import BenchDrivers
import Foundation

/// The path of a file that is derived from a result file. It never equals `results`.
package func beside(_ results: String, _ ending: String) -> String {
  let name = (results as NSString).deletingPathExtension + ending
  return name == results ? results + ending : name
}

/// Throws unless `path` is absent or is a report.
package func checkPageIsReplaceable(_ path: String) throws {
  try requireOwnFile(path) { $0.hasPrefix(Page.start) }
}

/// `isOwn` gets the first kilobyte of an existing file.
func requireOwnFile(_ path: String, isOwn: (String) -> Bool) throws {
  guard let attributes = try? FileManager.default.attributesOfItem(atPath: path) else { return }
  let file = attributes[.type] as? FileAttributeType == .typeRegular ? FileHandle(forReadingAtPath: path) : nil
  guard let start = try? file?.read(upToCount: 1024), isOwn(String(decoding: start, as: UTF8.self)) else {
    throw BenchError("\(path) exists and was not written by the benchmark: move it, or choose another --out")
  }
}
